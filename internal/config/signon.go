package config

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"objstore/internal/base/parse"
)

func signOnTable(s *Settings) []entry {
	return []entry{
		textEntry("OBJ_CONSOLE_OIDC_PROVIDER", &s.ConsoleOIDCProvider, "", parse.Name,
			"Name of the OpenID Connect provider through which people sign in to the console. If empty, they need an access key."),
		textEntry("OBJ_CONSOLE_OIDC_CLIENT_ID", &s.ConsoleOIDCClientID, "", parse.Name,
			"The console's client ID, which must be an audience of that provider. If empty, it is the provider's only audience."),
		textEntry("OBJ_CONSOLE_OIDC_SECRET_FILE", &s.ConsoleOIDCSecretFile, "", readClientSecretPath,
			"File with the console's client secret, outside the data folders, read at each sign-in. If empty, the console is a public client."),
		textEntry("OBJ_CONSOLE_OIDC_SCOPES", &s.ConsoleOIDCScopes, "email profile", readScopes,
			"Scopes that the console asks for besides `openid`. Some providers need `groups` for that claim."),
	}
}

// readClientSecretPath refuses a secret given in place of its file, because settings are logged. A
// client secret has no form by which to recognize it.
func readClientSecretPath(v string) (string, error) {
	if _, err := os.Lstat(v); err != nil && !filepath.IsAbs(v) {
		return "", errors.New("there is no such file: put the secret into a file, and give that file's absolute path")
	}
	return parse.Path(v)
}

// readScopes keeps the letter case, which counts, except in the scopes that every provider spells alike.
func readScopes(v string) (string, error) {
	scopes := strings.Fields(strings.ReplaceAll(v, ",", " "))
	for i, scope := range scopes {
		if strings.ContainsFunc(scope, func(r rune) bool { return r < '!' || r > '~' || strings.ContainsRune(`"'\`, r) }) {
			return "", expected(v, "scopes separated by spaces or commas, without quotes")
		}
		if lower := strings.ToLower(scope); slices.Contains([]string{"openid", "email", "profile"}, lower) {
			scopes[i] = lower
		}
	}
	return cmp.Or(strings.Join(scopes, " "), "openid"), nil
}

func (s *Settings) checkSignOn() (problems []error) {
	if s.ConsoleOIDCProvider == "" && s.ConsoleOIDCClientID+s.ConsoleOIDCSecretFile != "" {
		problems = append(problems, errors.New("OBJ_CONSOLE_OIDC_PROVIDER: not set, although a client is; set it to a name from objstore admin provider list"))
	}
	return problems
}
