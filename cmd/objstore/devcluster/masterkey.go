package devcluster

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"objstore/cmd/objstore/internal/newfile"
	settings "objstore/internal/config"
	"objstore/internal/keys/sse"
)

const masterKeyFile = "master.key"

// withMasterKey returns the nodes' environment. It creates a key file beside the nodes' folders,
// unless Vault or OBJ_KMS_KEY_FILE is set. An empty OBJ_KMS_KEY_FILE leaves the nodes without a key.
func (c *Config) withMasterKey() ([]string, error) {
	set, err := settings.Load(c.Env)
	if err != nil {
		return nil, err
	}
	if set.KMSVaultURL == "" && !isSet(c.Env, "OBJ_KMS_KEY_FILE") {
		set.KMSKeyFile = filepath.Join(c.Dir, masterKeyFile)
		err := newfile.Write(set.KMSKeyFile, false, func(w io.Writer) error {
			key := sse.NewKey()
			_, err := fmt.Fprintf(w, "%x\n", key[:])
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	env := slices.Clone(c.Env)
	for name, path := range map[string]string{"OBJ_KMS_KEY_FILE": set.KMSKeyFile, "OBJ_NODE_KEY_FILE": set.NodeKeyFile,
		"OBJ_KMS_VAULT_TOKEN_FILE": set.KMSVaultTokenFile, "OBJ_KMS_VAULT_CA_FILE": set.KMSVaultCAFile} {
		if path == "" {
			continue
		}
		if path, err = filepath.Abs(path); err != nil { // each node has its own working directory
			return nil, err
		}
		env = append(env, name+"="+path)
	}
	return env, nil
}
