package pki

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// ErrNodeKey marks the error for a sealed file whose node key is missing or is another one. The file is not damaged.
var ErrNodeKey = errors.New("sealed with a node key")

// NodeKey seals the files of a data folder that hold secrets, so that a drive alone reveals none. The key is kept off the
// data drives (OBJ_NODE_KEY_FILE).
//
// A file is sealed as a whole, so its content has the same format with and without a key. A nil *NodeKey is valid: it
// seals nothing, and opens only plaintext.
type NodeKey struct {
	path string
	keys [][]byte // the last one seals, and each one opens
}

// sealedFile is the content of a sealed file.
type sealedFile struct {
	KeyID   string `json:"node_key_id"`
	KeyFile string `json:"node_key_file"` // where the writer had the key; only a hint
	Sealed  []byte `json:"sealed"`
}

// NewNodeKey returns the node key of the key file at path. keys are the file's lines, and there must be at least one.
func NewNodeKey(path string, keys [][]byte) *NodeKey { return &NodeKey{path: path, keys: keys} }

// Path returns the path of the key file, or "" for a nil key.
func (k *NodeKey) Path() string {
	if k == nil {
		return ""
	}
	return k.path
}

// String keeps the key out of logs.
func (k *NodeKey) String() string { return "node key" }

// GoString keeps the key out of %#v.
func (k *NodeKey) GoString() string { return k.String() }

// nodeKeyID hashes the key's digits, so that an operator can identify a line with sha256sum.
func nodeKeyID(key []byte) string {
	sum := sha256.Sum256(hex.AppendEncode(nil, key))
	return hex.EncodeToString(sum[:8])
}

// ID names the key that seals, which is the file's last line. It is "" for a nil key.
func (k *NodeKey) ID() string {
	if k == nil {
		return ""
	}
	return nodeKeyID(k.keys[len(k.keys)-1])
}

// IDs names every key that opens, in the order of the file.
func (k *NodeKey) IDs() (ids []string) {
	if k == nil {
		return nil
	}
	for _, key := range k.keys {
		ids = append(ids, nodeKeyID(key))
	}
	return ids
}

// fileKey binds a sealed file to its name.
func fileKey(key []byte, name string) ([]byte, error) {
	return hkdf.Key(sha256.New, key, nil, "objstore sealed file "+name, SealKeySize)
}

// Seal returns what the file called name must contain to hold content. The result is JSON if content is.
func (k *NodeKey) Seal(name string, content []byte) ([]byte, error) {
	if k == nil {
		return content, nil
	}
	newest := k.keys[len(k.keys)-1]
	key, err := fileKey(newest, name)
	if err != nil {
		return nil, err
	}
	sealed, err := Seal(key, ident.ID{}, content) // a joiner does not know its cluster yet
	if err != nil {
		return nil, err
	}
	return json.MarshalIndent(sealedFile{KeyID: nodeKeyID(newest), KeyFile: k.path, Sealed: sealed}, "", "  ")
}

// Open is the inverse of Seal. It returns a file that is not sealed as it is.
func (k *NodeKey) Open(name string, file []byte) ([]byte, error) {
	f, ok := parseSealed(file)
	if !ok {
		return file, nil
	}
	if k == nil {
		return nil, fmt.Errorf("%w (%.16q, last read from %q), but OBJ_NODE_KEY_FILE is not set", ErrNodeKey, f.KeyID, f.KeyFile)
	}
	i := slices.IndexFunc(k.keys, func(key []byte) bool { return nodeKeyID(key) == f.KeyID })
	if i < 0 {
		return nil, fmt.Errorf("%w (%.16q), but %s holds another one (%q)", ErrNodeKey, f.KeyID, k.path, nodeKeyID(k.keys[len(k.keys)-1]))
	}
	key, err := fileKey(k.keys[i], name)
	if err != nil {
		return nil, err
	}
	content, err := Unseal(key, ident.ID{}, f.Sealed)
	if err != nil {
		return nil, oerr.Errorf("pki.open", oerr.Corrupt, "the node key is the right one, but the sealed content is damaged")
	}
	return content, nil
}

// Wrote reports whether file is sealed as Seal would seal it now.
func (k *NodeKey) Wrote(file []byte) bool {
	f, ok := parseSealed(file)
	return ok && k != nil && f.KeyFile == k.path && f.KeyID == nodeKeyID(k.keys[len(k.keys)-1])
}

// SealedWith reports whether file is sealed, and where its writer had the key file.
func SealedWith(file []byte) (keyFile string, sealed bool) {
	f, ok := parseSealed(file)
	return f.KeyFile, ok
}

func parseSealed(file []byte) (f sealedFile, ok bool) {
	err := json.Unmarshal(file, &f)
	return f, err == nil && len(f.Sealed) > 0
}

// SealWith makes Encode and Write seal the credentials from now on. A nil key changes nothing.
func (c *Credentials) SealWith(key *NodeKey) {
	if key != nil {
		c.nodeKey.Store(key)
	}
}

// NodeKey returns the key that seals the node's files, or nil if they are written in plaintext.
func (c *Credentials) NodeKey() *NodeKey { return c.nodeKey.Load() }

// Sealed reports whether Encode and Write seal the credentials.
func (c *Credentials) Sealed() bool { return c.NodeKey() != nil }
