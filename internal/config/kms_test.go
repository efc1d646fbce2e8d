package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestVaultURLsNameAMount(t *testing.T) {
	for text, want := range map[string]string{
		"http://[::1]:8100/v1":      "http://[::1]:8100/v1/transit",
		"HTTPS://v/team/keys/":      "https://v/v1/team/keys",
		"https://v/proxy/v1/store/": "https://v/proxy/v1/store",
	} {
		if got, err := readVaultURL(text); got != want {
			t.Errorf("%s: got %q, %v; want %s", text, got, err, want)
		}
	}
}

func TestWrongKMSSettingsAreRefusedWithoutTheirSecrets(t *testing.T) {
	secret := strings.Repeat("ab", 32)
	for environ, want := range map[string]string{
		"OBJ_KMS_KEY_FILE=" + secret:                   "the secret itself",
		"OBJ_KMS_VAULT_TOKEN_FILE=hvs." + secret:       "the secret itself",
		"OBJ_KMS_VAULT_URL=https://u:" + secret + "@v": "invalid URL",
		"OBJ_KMS_VAULT_URL=http://v":                   "use https",
		"OBJ_KMS_VAULT_URL=v":                          "set both or none",
		"OBJ_KMS_VAULT_URL=v OBJ_KMS_KEY_FILE=k":       "set only one",
	} {
		_, err := Load(strings.Fields(environ))
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, secret) {
			t.Errorf("%s: got %q, want %q", environ, got, want)
		}
	}
}
