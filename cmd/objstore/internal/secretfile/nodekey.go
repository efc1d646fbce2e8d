package secretfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"objstore/cluster/pki"
	"objstore/internal/kms"
	"objstore/internal/parse"
)

// NodeKeySetting names the file with the node key.
const NodeKeySetting = "OBJ_NODE_KEY_FILE"

// ReadNodeKey reads the node key from a file outside dataDirs. It returns nil if path is empty.
func ReadNodeKey(path string, dataDirs []string) (*pki.NodeKey, error) {
	if path == "" {
		return nil, nil //nolint:nilnil // a nil key is valid, and seals nothing
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", NodeKeySetting, err)
	}
	keys, err := kms.ReadKeyFile(NodeKeySetting, path, dataDirs)
	if err != nil {
		return nil, err
	}
	lines := make([][]byte, len(keys))
	for i := range keys {
		lines[i] = keys[i][:]
	}
	return pki.NewNodeKey(path, lines), nil
}

// NodeKeyOf returns the key with which a command opens a file of a data folder, or nil if the file is absent or not sealed.
// An operator's shell rarely has the service's environment, so without NodeKeySetting the key is looked for where the
// node had it. Errors wrap pki.ErrNodeKey, and never fs.ErrNotExist, which would speak of the wrong file.
func NodeKeyOf(file string) (*pki.NodeKey, error) {
	content, _ := parse.TextFile(file) // the caller reports a file that it cannot read
	path, sealed := pki.SealedWith(content)
	if !sealed {
		return nil, nil //nolint:nilnil // see ReadNodeKey
	}
	var err error
	if set := parse.Trim(os.Getenv(NodeKeySetting)); set != "" {
		path, err = parse.Path(set)
	}
	var key *pki.NodeKey
	if err == nil {
		key, err = ReadNodeKey(path, nil)
	}
	if err == nil && key == nil {
		err = errors.New("it names no key file")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is %w that cannot be read (%s): run this as a user who may read the key file, or set %s to a copy of it",
			file, pki.ErrNodeKey, err.Error(), NodeKeySetting)
	}
	return key, nil
}
