package devcluster

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"objstore/cmd/objstore/internal/newfile"
)

// ReplaceKey durably puts a new root key into dir's credentials.json, and into dev.json if a dev cluster runs there.
func ReplaceKey(dir, accessKey, secretKey string) error {
	saved, err := ReadCredentials(dir)
	if err != nil {
		return err
	}
	saved.AccessKey, saved.SecretKey = accessKey, secretKey
	if err := replaceJSON(filepath.Join(dir, credentialFile), saved); err != nil {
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
	return newfile.Write(path, true, func(w io.Writer) error {
		file, isFile := w.(*os.File)
		if owner, ok := old.Sys().(*syscall.Stat_t); ok && isFile && int(owner.Uid) != os.Geteuid() {
			if err := file.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
				return err
			}
		}
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(v)
	})
}

// rootKey returns the current root key, which may have been rotated since the cluster started.
func (c *Cluster) rootKey() *Credentials {
	if saved, err := ReadCredentials(c.cfg.Dir); err == nil {
		return saved
	}
	return c.cred
}
