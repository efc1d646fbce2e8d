package drives

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"objstore/cluster"
)

// CheckWritable returns an error if RaiseFormat would fail for lack of space, inodes or permissions.
// It writes and removes the temporary file that RaiseFormat needs.
func (m *Manager) CheckWritable(ctx context.Context) error {
	return m.EachFolder(ctx, func(dir string) error {
		path := filepath.Join(dir, cluster.IdentityFile+".tmp")
		err := os.WriteFile(path, make([]byte, 4096), 0o600)
		_ = os.Remove(path) // a leftover is ignored
		switch {
		case noSpace(err):
			return fmt.Errorf("data folder %s is full: free some space or inodes in its file system", dir)
		case err != nil:
			return fmt.Errorf("data folder %s is not writable: %w", dir, errors.Unwrap(err))
		}
		return nil
	})
}
