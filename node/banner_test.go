package node

import (
	"strings"
	"testing"

	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/node/internal/membership"
	"objstore/node/internal/storage/folder"
)

func TestTheFirstStartPrintsOnlyAGeneratedSecret(t *testing.T) {
	secret := strings.Repeat("S", 40)
	for _, setting := range []string{"", secret} {
		var out strings.Builder
		cfg := Config{Settings: config.Default(), Out: &out}
		cfg.Settings.RootSecretKey = setting
		id := &membership.Identity{First: true, Credentials: new(pki.Credentials), Root: &folder.RootCredential{SecretKey: secret}}
		err := showStart(cfg, id, &folder.Set{Entries: make([]folder.Entry, 1)})
		if err != nil || strings.Contains(out.String(), secret) != (setting == "") {
			t.Errorf("with the setting %q: %v\n%s", setting, err, out.String())
		}
	}
}
