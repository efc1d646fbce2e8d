package secretfile

import (
	"objstore/cluster/pki"
	"objstore/keys/kms"
	"objstore/keys/nodekey"
)

// ReadNodeKey reads the node key from a file outside dataDirs. It returns nil, which seals nothing, if path is empty.
func ReadNodeKey(path string, dataDirs []string) (*pki.NodeKey, error) {
	if path == "" {
		return nil, nil
	}
	keys, err := kms.ReadKeyFile(nodekey.Setting, path, dataDirs)
	if err != nil {
		return nil, err
	}
	return nodekey.New(path, keys)
}
