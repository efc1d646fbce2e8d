package preflight

import (
	"errors"
	"maps"
	"slices"

	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/keys/kms"
	"objstore/keys/secretfile"
	"objstore/node/internal/health/condition"
)

// Files is what a start reads from the key files that the settings name.
type Files struct {
	MasterKeys   kms.Backend            // nil if none is configured
	NodeKey      *pki.NodeKey           // the same
	ClientSecret func() (string, error) // of the console's single sign-on
}

// ReadFiles reads the files for a start. The error names every bad one.
func ReadFiles(s *config.Settings, dataDirs []string) (Files, error) {
	files, errs := readFiles(s, dataDirs)
	var all []error
	for _, name := range slices.Sorted(maps.Keys(errs)) {
		all = append(all, errs[name])
	}
	return files, errors.Join(all...)
}

// readFiles returns the outcome for each kind of file, which is nil for a good one.
func readFiles(s *config.Settings, dataDirs []string) (f Files, errs map[string]error) {
	const masterKeys, clientSecret = "master keys", "OBJ_CONSOLE_OIDC_SECRET_FILE"
	errs = map[string]error{}
	f.MasterKeys, errs[masterKeys] = kms.Open(kms.Config{KeyFile: s.KMSKeyFile, VaultURL: s.KMSVaultURL,
		VaultTokenFile: s.KMSVaultTokenFile, VaultCAFile: s.KMSVaultCAFile, DataDirs: dataDirs})
	f.NodeKey, errs[condition.NodeKeyFile] = secretfile.ReadNodeKey(s.NodeKeyFile, dataDirs)
	f.ClientSecret, errs[clientSecret] = kms.SecretReader(clientSecret, s.ConsoleOIDCSecretFile, dataDirs)
	return f, errs
}
