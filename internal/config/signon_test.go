package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestSignOnSettingsAreChecked(t *testing.T) {
	const provider = "OBJ_CONSOLE_OIDC_PROVIDER=corp "
	for environ, want := range map[string]string{
		provider + "OBJ_CONSOLE_OIDC_SECRET_FILE=/etc/secret": "<nil>",
		provider + "OBJ_CONSOLE_OIDC_SECRET_FILE=s3cret":      "put the secret into a file",
		provider + `OBJ_CONSOLE_OIDC_SCOPES="groups"`:         "without quotes",
		"OBJ_CONSOLE_OIDC_CLIENT_ID=console":                  "OBJ_CONSOLE_OIDC_PROVIDER: not set",
	} {
		_, err := Load(strings.Fields(environ))
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: got %q, want %q", environ, got, want)
		}
	}
}
