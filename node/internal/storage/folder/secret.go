package folder

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"objstore/cluster/pki"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// KeysFile says, without any secret, what the node's pki.CredentialsFile was like. A recovery that must replace that file
// then neither writes a sealed node's keys in plaintext nor returns to keys that were rotated out.
const KeysFile = "keys.json"

// Keys is the content of KeysFile. An absent file means the zero value.
type Keys struct {
	Generation  uint32 `json:"generation"`
	NodeKeyFile string `json:"node_key_file,omitempty"`
}

// KeysOf returns the content of KeysFile for the credentials as they are now.
func KeysOf(c *pki.Credentials) Keys {
	return Keys{Generation: c.Keyring().Current.Number, NodeKeyFile: c.NodeKey().Path()}
}

// LiveKeys encodes as KeysOf does at that moment, so that a writer who was overtaken cannot save an older state.
type LiveKeys struct{ Of *pki.Credentials }

// MarshalJSON implements json.Marshaler.
func (k LiveKeys) MarshalJSON() ([]byte, error) { return json.Marshal(KeysOf(k.Of)) }

// Keys returns what the readable copies of KeysFile say together.
func (s *Set) Keys() (all Keys) {
	for _, f := range s.Usable() {
		var k Keys
		if ReadState(f.Dir, KeysFile, &k) != nil {
			continue
		}
		all.Generation = max(all.Generation, k.Generation)
		all.NodeKeyFile = cmp.Or(all.NodeKeyFile, k.NodeKeyFile)
	}
	return all
}

// WriteShared is WriteState for a file that a running node keeps in all its folders. It never replaces newer cluster keys.
// A node can start from a drive that missed a key rotation while its other drives are not mounted yet, and those have the
// only keys that the cluster still accepts.
func WriteShared(dir, name string, v any) error {
	own, _ := v.(*pki.Credentials)
	if keys, ok := v.(LiveKeys); ok {
		own = keys.Of
	}
	if own != nil && hasNewerKeys(dir, own) {
		return fmt.Errorf("data folder %s has newer cluster keys than the folders that this node started with: restart the node", dir)
	}
	return WriteState(dir, name, v)
}

func hasNewerKeys(dir string, own *pki.Credentials) bool {
	saved, err := pki.OpenCredentials(dir, own.NodeKey())
	if err != nil {
		var k Keys
		return ReadState(dir, KeysFile, &k) == nil && k.Generation > own.Keyring().Current.Number
	}
	theirs, ours := saved.Keyring(), own.Keyring()
	theirs.Previous, ours.Previous = nil, nil // a node that forgets these later loses nothing
	return theirs.Newer(ours)
}

// WriteSecret is WriteState for a file with secrets. It is sealed unless key is nil.
func WriteSecret(dir, name string, v any, key *pki.NodeKey) error {
	content, err := json.Marshal(v)
	if err == nil {
		content, err = key.Seal(name, content)
	}
	if err != nil {
		return err
	}
	return WriteState(dir, name, json.RawMessage(content))
}

// ReadSecret reads what WriteSecret wrote, and reports whether it was sealed. Its errors are those of ReadState, and pki.ErrNodeKey.
func ReadSecret(dir, name string, v any, key *pki.NodeKey) (sealed bool, err error) {
	var file json.RawMessage
	if err := ReadState(dir, name, &file); err != nil {
		return false, err
	}
	_, sealed = pki.SealedWith(file)
	content, err := key.Open(name, file)
	if err != nil {
		return sealed, fmt.Errorf("%s: %w", filepath.Join(dir, name), err)
	}
	if err := json.Unmarshal(content, v); err != nil {
		return sealed, oerr.Errorf("folder.read", oerr.Corrupt, "%s: %w", filepath.Join(dir, name), err)
	}
	return sealed, nil
}

// ReadRootCredential reads RootCredentialFile. If it is not sealed, an operator may have saved it in any text encoding.
func ReadRootCredential(dir string, key *pki.NodeKey) (root RootCredential, _ error) {
	if sealed, err := ReadSecret(dir, RootCredentialFile, &root, key); sealed {
		return root, err
	}
	err := parse.JSONFile(filepath.Join(dir, RootCredentialFile), &root)
	return root, err
}

// SealRootCredential seals the folder's RootCredentialFile with the newest line of key, unless that is done or there is no such
// file. An operator cannot edit a sealed file, so this also replaces its region, unless region is empty.
func SealRootCredential(dir string, key *pki.NodeKey, region string) error {
	file, err := parse.TextFile(filepath.Join(dir, RootCredentialFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	root, err := ReadRootCredential(dir, key)
	if err != nil || (key.Wrote(file) && (region == "" || region == root.Region)) {
		return err
	}
	root.Region = cmp.Or(region, root.Region)
	return WriteSecret(dir, RootCredentialFile, root, key)
}

// CopyRootCredential copies the root credential from any source folder to the targets that lack it, so that it is not lost with
// one drive. The copies are sealed unless key is nil. It skips folders that cannot be read or written.
func CopyRootCredential(sources, targets []string, key *pki.NodeKey) {
	for _, from := range sources {
		root, err := ReadRootCredential(from, key)
		if err != nil {
			continue
		}
		for _, to := range targets {
			if _, err := os.Stat(filepath.Join(to, RootCredentialFile)); errors.Is(err, fs.ErrNotExist) {
				_ = WriteSecret(to, RootCredentialFile, root, key) // the drive manager reports an unwritable drive
			}
		}
		return
	}
}

// Credentials returns the newest valid copy of the node's credentials. The folder of a removed drive misses renewals and rotations.
// If any copy is sealed, the result seals with key. If no sealed copy opens with key, the error is pki.ErrNodeKey: a
// plaintext copy beside them is left from a conversion, and a node that started from it would overwrite them. The error is the
// same if only copies from before a key rotation open.
func (s *Set) Credentials(key *pki.NodeKey) (newest *pki.Credentials, _ error) {
	var errs []error
	var locked error
	sealed := false
	for _, f := range s.Members() {
		c, err := pki.OpenCredentials(f.Dir, key)
		if err == nil && (c.Cluster != f.ClusterID || c.Node != f.Node) {
			err = fmt.Errorf("%s: credentials of node %d in cluster %s, expected node %d in %s", f.Dir, c.Node, c.Cluster, f.Node, f.ClusterID)
		}
		if err != nil {
			errs = append(errs, err)
			if locked == nil && errors.Is(err, pki.ErrNodeKey) {
				locked = err
			}
			continue
		}
		sealed = sealed || c.Sealed()
		if newest == nil || newer(c, newest) {
			newest = c
		}
	}
	switch {
	case locked != nil && (!sealed || s.Keys().Generation > newest.Keyring().Current.Number):
		return nil, locked
	case sealed:
		newest.SealWith(key)
	case newest == nil:
		return nil, errors.Join(errs...)
	}
	return newest, nil
}

func newer(a, b *pki.Credentials) bool {
	return a.Keyring().Newer(b.Keyring()) || (!b.Keyring().Newer(a.Keyring()) && a.Expiry().After(b.Expiry()))
}

// AdviseNodeKey adds the way forward to an error that is pki.ErrNodeKey.
func AdviseNodeKey(err error) error {
	if !errors.Is(err, pki.ErrNodeKey) {
		return err
	}
	return fmt.Errorf("%w; set OBJ_NODE_KEY_FILE to a copy of the key file that this node had, and keep the data folders as they are; "+
		"if no copy is left, see \"If the node key is lost\" in docs/operations/encryption.md", err)
}
