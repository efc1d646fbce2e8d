package sealing

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"objstore/cluster/pki"
	"objstore/keys/nodekey"
)

// Follow tells the Sealer what the key file holds now; file is nil if it cannot be read. It returns
// an error if a start with that file could not open the data folders.
//
// The operator changes the node key by appending a line, and the next Check seals the folders with
// it. But a file can also be overwritten by mistake, often on all nodes at once. Sealing with such a
// file would make useless the copy of the key that the operator keeps outside the cluster.
//
// Invariant: the Sealer adopts a key only while the file, on stable storage, also holds every key
// with which a working folder may still be sealed.
func (s *Sealer) Follow(file *pki.NodeKey) error {
	var err error
	if file != nil && file.ID() != s.cfg.Credentials.NodeKey().ID() {
		err = s.sync(file.Path())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.file = nil
	if file == nil {
		return nil
	}
	held := file.IDs()
	for _, id := range s.mu.needed {
		if !slices.Contains(held, id) {
			return fmt.Errorf("%s: %s lacks the key %s, with which the data folders are sealed", nodekey.Setting, file.Path(), id)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: the new key is not on stable storage: %w", nodekey.Setting, err)
	}
	s.mu.file = file
	return nil
}

// KeyID names the key with which all working folders were last sealed. It is "" until this process
// has sealed them once.
func (s *Sealer) KeyID() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.keyID
}

func (s *Sealer) hasFile() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.file != nil
}

// adopt makes the last line of the accepted file the key that seals from now on.
func (s *Sealer) adopt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	file := s.mu.file
	if file == nil || file.ID() == s.cfg.Credentials.NodeKey().ID() {
		return
	}
	s.mu.needed = append(s.mu.needed, file.ID())
	s.cfg.Credentials.SealWith(file)
	s.shared = false
	s.filesSeen = time.Time{}
}

// finish notes that no working folder needs an older key than this one.
func (s *Sealer) finish(key *pki.NodeKey) {
	s.mu.Lock()
	former := s.mu.keyID
	s.mu.keyID = key.ID()
	s.mu.needed = []string{key.ID()}
	s.mu.Unlock()
	if former != "" && former != key.ID() {
		s.cfg.Log.Info("sealed the secrets in the data folders with a new node key", "key_id", key.ID(), "former_key_id", former)
	}
}

// SyncKeyFile makes the file of a key that was read at the start durable, before any folder is sealed with it. key may be nil.
func SyncKeyFile(key *pki.NodeKey) error {
	if key == nil {
		return nil
	}
	if err := syncFile(key.Path()); err != nil {
		return fmt.Errorf("%s: %w", nodekey.Setting, err)
	}
	return nil
}

// syncFile makes a key file durable. The folders are sealed durably, so a new line that only the
// page cache has would lock them at a power failure.
func syncFile(path string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for _, name := range []string{path, filepath.Dir(path)} { // an editor renames a new file into place
		f, err := os.Open(name)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		// The node may be unable to list the folder, and some file systems have nothing to sync.
		if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	return nil
}
