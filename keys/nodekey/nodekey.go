// Package nodekey finds the node key for a command that reads a data folder. A node reads its key with secretfile.ReadNodeKey.
// Clients link this package, so it must not import cluster.
package nodekey

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"objstore/cluster/pki"
	"objstore/internal/base/parse"
	"objstore/internal/keys/keyfile"
)

// Setting names the file with the node key.
const Setting = "OBJ_NODE_KEY_FILE"

// New returns the node key that the file at path holds.
func New[Key ~[32]byte](path string, keys []Key) (*pki.NodeKey, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	lines := make([][]byte, len(keys))
	for i := range keys {
		lines[i] = keys[i][:]
	}
	return pki.NewNodeKey(path, lines), nil
}

// Of returns the key that opens a file of a data folder, or nil if the file is absent or not sealed. An operator's shell
// rarely has the service's environment, so without Setting the key is looked for where the node had it. Errors wrap
// pki.ErrNodeKey, and never fs.ErrNotExist, which would speak of the wrong file.
func Of(file string) (*pki.NodeKey, error) {
	content, _ := parse.TextFile(file) // the caller reports a file that it cannot read
	path, sealed := pki.SealedWith(content)
	if !sealed {
		return nil, nil
	}
	if set := os.Getenv(Setting); parse.Trim(set) != "" {
		path, _ = parse.Path(set) // it refuses only whitespace
	}
	key, err := read(path)
	if err != nil {
		return nil, fmt.Errorf("%s is %w that cannot be read (%q): run this as a user who may read the key file, or set %s to a copy of it",
			file, pki.ErrNodeKey, err.Error(), Setting)
	}
	return key, nil
}

func read(path string) (*pki.NodeKey, error) {
	text, err := parse.TextFile(path)
	if err != nil {
		return nil, err
	}
	keys, err := keyfile.Parse[[32]byte](string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return New(path, keys)
}

// ReadJSON is parse.JSONFile for a file that may be sealed.
func ReadJSON[T any](file string, v *T) error {
	key, err := Of(file)
	if err != nil {
		return err
	}
	if key == nil {
		return parse.JSONFile(file, v)
	}
	content, err := parse.TextFile(file)
	if err != nil {
		return err
	}
	if content, err = key.Open(filepath.Base(file), content); err == nil {
		err = json.Unmarshal(content, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}
