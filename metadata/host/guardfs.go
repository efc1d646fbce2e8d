package host

import (
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/oerr"
)

// Pebble retries failed background work at once. These pauses keep it from spinning.
const (
	retryPause    = 150 * time.Millisecond // after a table operation that lacked space or file descriptors
	detachedPause = 20 * time.Millisecond  // after a read from a failed store
)

// guardFS is the file system under both stores of a host. It records the first failure and from then on detaches the
// stores from the drive: writes are discarded and reported as successful, and reads fail.
//
// Pebble cannot survive an error from its WAL, its manifest or a directory sync. It panics, sometimes with its mutex in
// a state that makes the panic unrecoverable. Hiding the error lets it finish its work and close normally, while the
// drive keeps what it would have after a crash. In return, a write counts only if err is still nil after it.
type guardFS struct {
	vfs.FS
	cause  atomic.Pointer[error]
	failed chan struct{} // closed after cause is set
	// changing is held for reading during each operation that changes the drive, and for writing by unlock.
	changing sync.RWMutex
	mu       struct {
		sync.Mutex
		locks []io.Closer
	}
}

func newGuardFS(fs vfs.FS) *guardFS { return &guardFS{FS: fs, failed: make(chan struct{})} }

// fail records err, unless it is nil or there was a failure before.
func (g *guardFS) fail(err error) {
	if err == nil {
		return
	}
	cause := err
	if pebble.IsCorruptionError(err) {
		cause = oerr.E("host.store", oerr.Corrupt, err)
	}
	if g.cause.CompareAndSwap(nil, &cause) {
		close(g.failed)
	}
}

// err returns the first failure, or nil.
func (g *guardFS) err() error {
	if p := g.cause.Load(); p != nil {
		return *p
	}
	return nil
}

// check records the error of a store operation and returns the first failure, or nil.
func (g *guardFS) check(err error) error {
	g.fail(err)
	return g.err()
}

// shortage reports whether err is a lack of space, file descriptors or memory.
func shortage(err error) bool {
	return oerr.Exhausted(err) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// retryable reports whether Pebble gets to see err and try again. It pauses before it says so.
func retryable(name string, err error) bool {
	if !shortage(err) || !strings.HasSuffix(name, ".sst") {
		return false
	}
	time.Sleep(retryPause)
	return true
}

// change runs an operation that changes the drive, unless the stores are detached. The file locks outlast it.
func (g *guardFS) change(op func() error) error {
	if g.err() != nil { // do not queue behind an unlock that waits
		return nil
	}
	g.changing.RLock()
	defer g.changing.RUnlock()
	if g.err() != nil {
		return nil
	}
	return op()
}

// write runs an operation that changes the named file. It returns only retryable errors.
func (g *guardFS) write(name string, op func() error) error {
	err := g.change(func() error {
		err := op()
		if err != nil && !shortage(err) {
			g.fail(err) // while it still counts as in flight, for failRead
		}
		return err
	})
	if err != nil && retryable(name, err) {
		return err
	}
	g.fail(err)
	return nil
}

// read runs an operation that reads the named file. Pebble decides what a missing or short file means.
func (g *guardFS) read(name string, op func() error) error {
	if g.err() != nil {
		time.Sleep(detachedPause)
		return errDetached
	}
	err := op()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrNotExist) && !retryable(name, err) {
		g.failRead(name, err)
	}
	return err
}

// failRead records a failed read. Only the first failure is reported, so a sync that is in flight could
// fail unseen. The cause therefore looks like that of a mere read only if nothing is being changed.
func (g *guardFS) failRead(name string, err error) {
	if g.changing.TryLock() {
		defer g.changing.Unlock()
	} else {
		err = &os.PathError{Op: "read during a write", Path: name, Err: err}
	}
	g.fail(err)
}

var errDetached = oerr.Errorf("host.store", oerr.Unavailable, "the store has failed")

// writable opens a file for writing. After a failure the file has nothing behind it.
func (g *guardFS) writable(name string, open func() (vfs.File, error)) (vfs.File, error) {
	f := &guardFile{g: g, name: name}
	err := g.write(name, func() error {
		file, err := open()
		if err == nil {
			f.file = file
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (g *guardFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return g.writable(name, func() (vfs.File, error) { return g.FS.Create(name, c) })
}

func (g *guardFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return g.writable(name, func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, opts...) })
}

func (g *guardFS) ReuseForWrite(oldname, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return g.writable(name, func() (vfs.File, error) { return g.FS.ReuseForWrite(oldname, name, c) })
}

func (g *guardFS) OpenDir(name string) (vfs.File, error) {
	return g.writable(name, func() (vfs.File, error) { return g.FS.OpenDir(name) })
}

func (g *guardFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f := &guardFile{g: g, name: name}
	if err := g.read(name, func() (err error) {
		f.file, err = g.FS.Open(name, opts...)
		return err
	}); err != nil {
		return nil, err
	}
	return f, nil
}

// Link passes its errors on, because Pebble then copies the file.
func (g *guardFS) Link(oldname, name string) error {
	return g.change(func() error { return g.FS.Link(oldname, name) })
}

func (g *guardFS) Remove(name string) error {
	return g.write(name, func() error {
		if err := g.FS.Remove(name); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	})
}

func (g *guardFS) RemoveAll(name string) error {
	return g.write(name, func() error { return g.FS.RemoveAll(name) })
}

func (g *guardFS) Rename(oldname, name string) error {
	return g.write(name, func() error { return g.FS.Rename(oldname, name) })
}

func (g *guardFS) MkdirAll(dir string, perm os.FileMode) error {
	return g.write(dir, func() error { return g.FS.MkdirAll(dir, perm) })
}

// List hides its errors as a write does: an error from the last listing in pebble.Open would leave goroutines behind.
func (g *guardFS) List(dir string) (names []string, _ error) {
	err := g.write(dir, func() (err error) {
		names, err = g.FS.List(dir)
		return err
	})
	return names, err
}

func (g *guardFS) Stat(name string) (info vfs.FileInfo, _ error) {
	err := g.read(name, func() (err error) {
		info, err = g.FS.Stat(name)
		return err
	})
	return info, err
}

func (g *guardFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if g.err() != nil {
		return vfs.DiskUsage{}, errDetached
	}
	return g.FS.GetDiskUsage(path)
}

// Lock keeps the lock until unlock, so that it can be released while Pebble hangs.
func (g *guardFS) Lock(name string) (io.Closer, error) {
	if err := g.err(); err != nil {
		return nil, err
	}
	l, err := g.FS.Lock(name)
	if err != nil && strings.Contains(err.Error(), "lock held by current process") { // Pebble has no sentinel for it
		return nil, g.check(oerr.Errorf("host.open", oerr.Busy, "%s is locked: the store is open, or a write from before it was closed still hangs", name))
	}
	if err != nil {
		return nil, g.check(&os.PathError{Op: "lock", Path: name, Err: err})
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.locks = append(g.mu.locks, l)
	return io.NopCloser(nil), nil
}

// unlock releases all file locks. Call it only when the stores are closed or detached. It first waits for the changes in
// flight, however long they hang: a late one could overwrite a file of the next host on this folder.
func (g *guardFS) unlock() {
	g.changing.Lock()
	defer g.changing.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.mu.locks {
		_ = l.Close() // the descriptor is gone in any case, and the lock with it
	}
	g.mu.locks = nil
}

// unlockSoon starts unlock and waits briefly for it.
func (g *guardFS) unlockSoon() {
	unlocked := make(chan struct{})
	go func() {
		defer close(unlocked)
		g.unlock()
	}()
	within(closeUnlockTimeout, unlocked)
}

func (g *guardFS) Unwrap() vfs.FS { return g.FS }

// guardFile is a file of a guardFS.
type guardFile struct {
	g    *guardFS
	name string
	file vfs.File // nil if it was opened after the failure
}

func (f *guardFile) Read(p []byte) (n int, _ error) {
	err := f.g.read(f.name, func() (err error) {
		n, err = f.file.Read(p)
		return err
	})
	return n, err
}

func (f *guardFile) ReadAt(p []byte, off int64) (n int, _ error) {
	err := f.g.read(f.name, func() (err error) {
		n, err = f.file.ReadAt(p, off)
		return err
	})
	return n, err
}

// Stat hides its errors as a write does, because Pebble calls it when it reuses a WAL file.
func (f *guardFile) Stat() (info vfs.FileInfo, _ error) {
	err := f.g.write(f.name, func() (err error) {
		info, err = f.file.Stat()
		return err
	})
	if f.g.err() != nil {
		return emptyFileInfo{}, nil
	}
	return info, err
}

// emptyFileInfo describes a file of a detached store. Pebble asks only for the size.
type emptyFileInfo struct{ vfs.FileInfo }

func (emptyFileInfo) Size() int64 { return 0 }

func (f *guardFile) Write(p []byte) (int, error) {
	if err := f.g.write(f.name, func() error {
		_, err := f.file.Write(p)
		return err
	}); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *guardFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.g.write(f.name, func() error {
		_, err := f.file.WriteAt(p, off)
		return err
	}); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *guardFile) Sync() error { return f.g.write(f.name, func() error { return f.file.Sync() }) }

func (f *guardFile) SyncData() error {
	return f.g.write(f.name, func() error { return f.file.SyncData() })
}

func (f *guardFile) SyncTo(length int64) (full bool, _ error) {
	err := f.g.write(f.name, func() (err error) {
		full, err = f.file.SyncTo(length)
		return err
	})
	return full, err
}

// Preallocate is only a hint, so its errors are no failures. The same holds for Prefetch.
func (f *guardFile) Preallocate(off, length int64) error {
	return f.g.change(func() error { return f.file.Preallocate(off, length) })
}

func (f *guardFile) Prefetch(off, length int64) error {
	if f.g.err() != nil {
		return nil
	}
	return f.file.Prefetch(off, length)
}

func (f *guardFile) Fd() uintptr {
	if f.file == nil {
		return vfs.InvalidFd
	}
	return f.file.Fd()
}

func (f *guardFile) Close() error {
	if f.file == nil {
		return nil
	}
	err := f.file.Close()
	return f.g.write(f.name, func() error { return err })
}
