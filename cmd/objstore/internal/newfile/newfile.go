// Package newfile creates a private file that appears under its name only when it is complete and durable.
package newfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// unfinished matches the name of a file while it is written.
const unfinished = ".objstore-*.partial"

// Write creates path, with mode 0600, from what fill writes. It leaves nothing behind if fill fails. Unless replace is set, an
// existing file is never touched and the error is fs.ErrExist. Only a regular file is ever replaced.
func Write(path string, replace bool, fill func(io.Writer) error) error {
	if err := Check(path, replace); err != nil {
		return err
	}
	draft, err := Create(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer draft.Discard()
	if err := fill(draft.file); err != nil { // A caller may change the file's owner.
		return err
	}
	if err := draft.Finish(); err != nil {
		return err
	}
	return draft.Publish(path, replace)
}

// Check returns the error with which Write would refuse path.
func Check(path string, replace bool) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return errors.New(path + " exists and is not a regular file")
	} else if err == nil && !replace {
		return &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
	}
	return nil
}

// Draft is a file that has no name yet, for callers that need the steps of Write separately. It is
// locked until Finish, which tells it from the leftover of a killed command.
type Draft struct{ file *os.File }

// Create begins a file in dir. The caller calls Discard, also after Publish.
func Create(dir string) (*Draft, error) {
	f, err := os.CreateTemp(dir, unfinished)
	if err != nil {
		return nil, err
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) // Not every file system has locks.
	return &Draft{f}, nil
}

func (d *Draft) Write(p []byte) (int, error) { return d.file.Write(p) }

// Finish puts the content on stable storage.
func (d *Draft) Finish() error {
	if err := d.file.Sync(); err != nil {
		return err
	}
	return d.file.Close()
}

// Publish gives a finished file its name, in the same folder. After fs.ErrExist, it can be called with another name.
func (d *Draft) Publish(path string, replace bool) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only synced
	if err := publish(d.file.Name(), path, replace); err != nil {
		return err
	}
	return dir.Sync()
}

// Discard deletes the file, unless it is published. It is idempotent.
func (d *Draft) Discard() {
	_ = d.file.Close()
	_ = os.Remove(d.file.Name())
}

// MayBeAbandoned reports whether a regular file is a draft on which no command holds a lock. That is no proof, because some
// file systems have no locks. So the caller must also check when the file was last written.
func MayBeAbandoned(path string) bool {
	if draft, _ := filepath.Match(unfinished, filepath.Base(path)); !draft {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return true
	}
	defer f.Close() //nolint:errcheck // only locked
	return !errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

func publish(temp, path string, replace bool) error {
	if replace {
		return os.Rename(temp, path)
	}
	err := unix.Renameat2(unix.AT_FDCWD, temp, unix.AT_FDCWD, path, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) { // NFS, for example
		return os.Link(temp, path)
	} else if err != nil {
		return &fs.PathError{Op: "create", Path: path, Err: err}
	}
	return nil
}
