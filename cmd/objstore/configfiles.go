package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/internal/config"
	"objstore/keys/kms"
	"objstore/keys/secretfile"
)

// checkFiles tries every file that a setting names, with the rights of this user. It changes none,
// and does not contact Vault.
func checkFiles(e env, s *config.Settings) error {
	dirs := strings.Fields(e.get("OBJSTORE_DIRS")) // set if the service's environment file was loaded
	_, nodeKey := secretfile.ReadNodeKey(s.NodeKeyFile, dirs)
	_, clientSecret := kms.SecretReader("OBJ_CONSOLE_OIDC_SECRET_FILE", s.ConsoleOIDCSecretFile, dirs)
	return errors.Join(nodeKey, clientSecret, checkAuditLog(s.AuditLog), kms.CheckFiles(kms.Config{KeyFile: s.KMSKeyFile,
		VaultTokenFile: s.KMSVaultTokenFile, VaultCAFile: s.KMSVaultCAFile, DataDirs: dirs}))
}

// checkAuditLog does not create the file, which would then belong to the wrong user.
func checkAuditLog(path string) error {
	if path == "" {
		return nil
	}
	target := path
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		target = filepath.Dir(path)
		err = unix.Access(target, unix.W_OK|unix.X_OK)
	case err != nil:
		err = errors.Unwrap(err) // without the path
	case info.IsDir():
		err = unix.EISDIR
	default:
		err = unix.Access(path, unix.W_OK)
	}
	if err != nil {
		return fmt.Errorf("OBJ_AUDIT_LOG: %s: %w; use a file that the server owns, in a folder that exists", target, err)
	}
	return nil
}
