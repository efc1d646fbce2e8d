package devcluster

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"objstore/cluster/pki"
	"objstore/cmd/objstore/internal/newfile"
	"objstore/keys/nodekey"
)

// ReplaceKey durably puts a new root key into dir's credentials.json, and into dev.json if a dev cluster runs there.
func ReplaceKey(dir, accessKey, secretKey string) error {
	saved, err := ReadCredentials(dir)
	if err != nil {
		return err
	}
	saved.AccessKey, saved.SecretKey = accessKey, secretKey
	file, err := sealLikeFolder(dir, saved)
	if err != nil {
		return err
	}
	if err := replaceJSON(filepath.Join(dir, credentialFile), file); err != nil {
		return err
	}
	state, err := ReadState(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	state.AccessKey, state.SecretKey = accessKey, secretKey
	return replaceJSON(filepath.Join(dir, stateFile), state)
}

// CreateCredentials durably writes dir's credentials.json, which must not exist, and gives it to the owner of dir.
func CreateCredentials(dir string, c *Credentials) error {
	folder, err := os.Stat(dir)
	if err != nil {
		return err
	}
	file, err := sealLikeFolder(dir, c)
	if err != nil {
		return err
	}
	return newfile.Write(filepath.Join(dir, credentialFile), false, jsonOwnedLike(folder, file))
}

// sealLikeFolder returns the content of credentials.json. It is sealed if the old file or the node's credentials in dir are.
func sealLikeFolder(dir string, c *Credentials) (json.RawMessage, error) {
	key, err := nodekey.Of(filepath.Join(dir, pki.CredentialsFile))
	if err == nil && key == nil {
		key, err = nodekey.Of(filepath.Join(dir, credentialFile))
	}
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	return key.Seal(credentialFile, content)
}

// DirOfDrive returns the folder of the dev cluster that a data folder belongs to, or "".
func DirOfDrive(path string) string {
	dir := filepath.Dir(filepath.Dir(path))
	if _, err := os.Stat(filepath.Join(dir, layoutFile)); err != nil {
		return ""
	}
	return dir
}

// replaceJSON keeps the file's owner, so that the server can still read it after a command run with sudo.
func replaceJSON(path string, v any) error {
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	return newfile.Write(path, true, jsonOwnedLike(old, v))
}

// jsonOwnedLike returns a function that writes v to a new file, and gives that the owner of model.
func jsonOwnedLike(model fs.FileInfo, v any) func(io.Writer) error {
	return func(w io.Writer) error {
		file, isFile := w.(*os.File)
		if owner, ok := model.Sys().(*syscall.Stat_t); ok && isFile && int(owner.Uid) != os.Geteuid() {
			if err := file.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
				return err
			}
		}
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(v)
	}
}

// rootKey returns the current root key, which may have been rotated since the cluster started.
func (c *Cluster) rootKey() *Credentials {
	if saved, err := ReadCredentials(c.cfg.Dir); err == nil {
		return saved
	}
	return c.cred
}
