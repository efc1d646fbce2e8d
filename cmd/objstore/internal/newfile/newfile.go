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
// locked until Discard, which tells it from the leftover of a killed command.
type Draft struct {
	file *os.File
	lock *os.File // This duplicate of file keeps the lock between Finish and Publish.
}

// Create begins a file in dir. The caller calls Discard, also after Publish.
func Create(dir string) (*Draft, error) {
	f, err := os.CreateTemp(dir, unfinished)
	if err != nil {
		return nil, err
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) // Not every file system has locks.
	d := &Draft{file: f}
	lock, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		d.Discard()
		return nil, &fs.PathError{Op: "dup", Path: f.Name(), Err: err}
	}
	d.lock = os.NewFile(uintptr(lock), f.Name())
	return d, nil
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
	_ = d.lock.Close()
	_ = os.Remove(d.file.Name())
}

// IsDraft reports whether a file has the name of a draft.
func IsDraft(path string) bool {
	draft, _ := filepath.Match(unfinished, filepath.Base(path))
	return draft
}

// ProbeLock returns nil if it can take a draft's lock, and unix.EWOULDBLOCK if a command holds that.
// Any other error proves nothing, as on a file system without locks. Do not probe an empty file
// that is new, because its command may be about to lock it.
func ProbeLock(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only locked
	return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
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
