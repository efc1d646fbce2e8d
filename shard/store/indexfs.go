package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// indexFS is the operating system's file system that remembers what is open: Pebble (v2.1.7) does not close its log
// when the last write to it fails, and a drive that failed could not be unmounted while this process lives.
type indexFS struct {
	vfs.FS
	mu   sync.Mutex
	open map[*indexFile]bool

	reads *ioPool // tells for how long they take; a read that finds no slot goes on without

	revoked revocation
	failed  atomic.Bool // a flush or compaction has failed since the last Create
}

func newIndexFS(revoked revocation) *indexFS {
	return &indexFS{FS: vfs.Default, open: map[*indexFile]bool{}, reads: newIOPool(8, 0), revoked: revoked}
}

type indexFile struct {
	vfs.File
	fs *indexFS
}

func (f *indexFile) Close() error {
	f.fs.mu.Lock()
	delete(f.fs.open, f)
	f.fs.mu.Unlock()
	return f.File.Close()
}

func (f *indexFile) ReadAt(b []byte, off int64) (int, error) {
	if slot, err := f.fs.reads.acquire(context.Background()); err == nil {
		defer f.fs.reads.release(slot)
	}
	return f.File.ReadAt(b, off)
}

func (x *indexFS) track(open func() (vfs.File, error)) (vfs.File, error) {
	if err := x.revoked.check(); err != nil {
		return nil, err
	}
	f, err := open()
	if err != nil {
		return nil, err
	}
	t := &indexFile{f, x}
	x.mu.Lock()
	x.open[t] = true
	x.mu.Unlock()
	return t, nil
}

// closeRest closes what was left open and returns how many files that were.
func (x *indexFS) closeRest() int {
	x.mu.Lock()
	rest := x.open
	x.open = map[*indexFile]bool{}
	x.mu.Unlock()
	for f := range rest {
		f.File.Close()
	}
	return len(rest)
}

// Create pauses after a failure, because Pebble retries a flush or compaction at once and without end.
func (x *indexFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if x.failed.Swap(false) {
		time.Sleep(indexRetryAfter)
	}
	return x.track(func() (vfs.File, error) { return x.FS.Create(name, c) })
}

func (x *indexFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return x.track(func() (vfs.File, error) { return x.FS.Open(name, opts...) })
}

func (x *indexFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return x.track(func() (vfs.File, error) { return x.FS.OpenReadWrite(name, c, opts...) })
}

func (x *indexFS) OpenDir(name string) (vfs.File, error) {
	return x.track(func() (vfs.File, error) { return x.FS.OpenDir(name) })
}

func (x *indexFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return x.track(func() (vfs.File, error) { return x.FS.ReuseForWrite(old, name, c) })
}

func (x *indexFS) Remove(name string) error {
	if err := x.revoked.check(); err != nil {
		return err
	}
	return x.FS.Remove(name)
}

func (x *indexFS) RemoveAll(name string) error {
	if err := x.revoked.check(); err != nil {
		return err
	}
	return x.FS.RemoveAll(name)
}

func (x *indexFS) Rename(from, to string) error {
	if err := x.revoked.check(); err != nil {
		return err
	}
	return x.FS.Rename(from, to)
}

// Lock takes an open file description lock, which conflicts with Pebble's own POSIX lock. Pebble's version creates the
// file under a process-wide mutex, so one hanging drive would block every other Pebble's Open and Close.
func (x *indexFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err == nil {
		return indexLock{f}, nil
	}
	f.Close()
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return nil, oerr.Errorf("store.index", oerr.InvalidArgument, "%s is in use by another process, or by a removed drive that still hangs: %w", name, err)
	}
	return nil, fmt.Errorf("lock %s: %w", name, err)
}

type indexLock struct{ f *os.File }

// Close unlocks explicitly: a child process between fork and exec shares the open file description.
func (l indexLock) Close() error {
	return errors.Join(unix.FcntlFlock(l.f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}), l.f.Close())
}
