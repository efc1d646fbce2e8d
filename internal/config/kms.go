package config

import (
	"cmp"
	"errors"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"objstore/internal/base/parse"
)

func kmsTable(s *Settings) []entry {
	return []entry{
		textEntry("OBJ_KMS_KEY_FILE", &s.KMSKeyFile, "", readSecretPath,
			"File with the master key, as 64 hexadecimal digits, outside the data folders."),
		textEntry("OBJ_KMS_VAULT_URL", &s.KMSVaultURL, "", readVaultURL,
			"Vault transit engine with the master keys. The default path is `/v1/transit`."),
		textEntry("OBJ_KMS_VAULT_TOKEN_FILE", &s.KMSVaultTokenFile, "", readSecretPath,
			"File with the Vault token, read at each call."),
		textEntry("OBJ_KMS_VAULT_CA_FILE", &s.KMSVaultCAFile, "", parse.Path,
			"PEM certificates that verify Vault, instead of the system's."),
		durationEntry("OBJ_KMS_CACHE_TIME", &s.KMSCacheTime, 5*time.Minute, time.Second, 24*time.Hour,
			"How long a node keeps a bucket's encryption key in memory after the master key has decrypted it."),
	}
}

var keyOrToken = regexp.MustCompile(`^((0x)?[[:xdigit:]]{60,}|(hv)?[sb]\.[\w.-]{24,})$`)

// readSecretPath refuses a secret given in place of its file, because settings are logged.
func readSecretPath(v string) (string, error) {
	if keyOrToken.MatchString(strings.TrimRight(v, "/")) {
		if _, err := os.Lstat(v); err != nil {
			return "", errors.New("this looks like the secret itself: put it into a file, and give that file's path")
		}
	}
	return parse.Path(v)
}

// readVaultURL returns the URL of a mount. Its errors omit the value, which may have a password.
func readVaultURL(v string) (string, error) {
	if !strings.Contains(v, "://") {
		v = "https://" + v
	}
	u, err := url.Parse(v)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(v, "?#") || (u.Scheme != "https" && u.Scheme != "http") {
		return "", errors.New("invalid URL: use the form https://vault.example.net:8200/v1/transit")
	}
	if ip, _ := netip.ParseAddr(u.Hostname()); u.Scheme == "http" && !ip.IsLoopback() && !strings.EqualFold(u.Hostname(), "localhost") {
		return "", errors.New("http would expose keys on the network: use https, or an agent on a loopback address")
	}
	prefix, mount, found := strings.Cut(u.Path+"/", "/v1/")
	if !found {
		prefix, mount = "", u.Path
	}
	u.Path, u.RawPath = prefix+"/v1/"+cmp.Or(strings.Trim(mount, "/"), "transit"), ""
	return u.String(), nil
}

func (s *Settings) checkKMS(refused map[string]bool) (problems []error) {
	if s.KMSKeyFile != "" && s.KMSVaultURL != "" {
		problems = append(problems, errors.New("OBJ_KMS_KEY_FILE and OBJ_KMS_VAULT_URL: both are set; set only one"))
	}
	if (s.KMSVaultURL == "") != (s.KMSVaultTokenFile == "") && !refused["OBJ_KMS_VAULT_URL"] && !refused["OBJ_KMS_VAULT_TOKEN_FILE"] {
		problems = append(problems, errors.New("OBJ_KMS_VAULT_URL and OBJ_KMS_VAULT_TOKEN_FILE: only one is set; set both or none"))
	}
	return problems
}
