package folder

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"objstore/internal/oerr"
)

const maxStateBytes = 1 << 20

// WriteState stores v in dir/name as JSON, atomically and durably, readable only by the owner. Calls for one file must not overlap.
func WriteState(dir, name string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(dir, name)
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append(b, '\n'))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return syncDir(dir)
}

// ReadState reads what WriteState wrote. A missing file is fs.ErrNotExist, and a damaged one is oerr.Corrupt.
func ReadState(dir, name string, v any) error {
	path := filepath.Join(dir, name)
	st, err := os.Stat(path)
	if err != nil {
		return err
	}
	if st.Size() > maxStateBytes {
		return oerr.Errorf("folder.read", oerr.Corrupt, "%s: read %d bytes, expected at most %d", path, st.Size(), maxStateBytes)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return oerr.Errorf("folder.read", oerr.Corrupt, "%s: %w", path, err)
	}
	return nil
}

// Has reports whether dir/name is known to exist.
func Has(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// RemoveState removes dir/name, durably.
func RemoveState(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return syncDir(dir)
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
