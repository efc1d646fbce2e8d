package node

import (
	"strings"

	"objstore/console"
	"objstore/iam"
	"objstore/internal/config"
)

func consoleSignOn(s *config.Settings, ports *ports, authority *iam.Authority) console.SignOn {
	return console.SignOn{Provider: s.ConsoleOIDCProvider, ClientID: s.ConsoleOIDCClientID, Scopes: strings.Fields(s.ConsoleOIDCScopes),
		ClientSecret: ports.clientSecret, Directory: authority}
}
