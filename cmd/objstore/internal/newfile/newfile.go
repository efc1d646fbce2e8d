// Package newfile creates a private file that appears under its name only when it is complete and durable.
package newfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// unfinished matches the name of a file while it is written.
const unfinished = ".objstore-*.partial"

// Write creates path, with mode 0600, from what fill writes. It leaves nothing behind if fill fails. Unless replace is set, an
// existing file is never touched and the error is fs.ErrExist. Only a regular file is ever replaced.
func Write(path string, replace bool, fill func(io.Writer) error) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return errors.New(path + " exists and is not a regular file")
	} else if err == nil && !replace {
		return &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only synced
	f, err := os.CreateTemp(dir.Name(), unfinished)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // gone after a rename
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = publish(f.Name(), path, replace)
	}
	if err != nil {
		return err
	}
	return dir.Sync()
}

// RemoveAbandoned deletes the files that killed commands have left in dir, if nothing has written to them for idle.
func RemoveAbandoned(dir string, idle time.Duration) error {
	entries, err := os.ReadDir(dir)
	errs := []error{err}
	for _, entry := range entries {
		if ours, _ := filepath.Match(unfinished, entry.Name()); !ours {
			continue
		}
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() && time.Since(info.ModTime()) > idle {
			errs = append(errs, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	return errors.Join(errs...)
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
