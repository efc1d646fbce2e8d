package filecopy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"regexp"
	"time"

	"golang.org/x/sys/unix"
)

// directAlignment is a multiple of every page size, so direct and cached writes share no page.
const directAlignment = 64 << 10

var partialName = regexp.MustCompile(`^\.objstore-cp-[0-9a-f]{16}\.partial$`)

func newPartialName() string { return fmt.Sprintf(".objstore-cp-%016x.partial", rand.Uint64()) }

func lockPartial(f *os.File) {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) // not every file system has locks
}

func isLeftover(e fs.DirEntry) bool { return e.Type().IsRegular() && partialName.MatchString(e.Name()) }

// partial is a download under a temporary name. Its writer holds a lock on it, which tells it apart
// from the leftover of a killed run. If it is removed all the same, its copy starts again.
//
// Invariant: a file gets its final name only after it has been verified and synced.
type partial struct {
	*os.File
	dir    *os.Root
	name   string
	direct *os.File // the same file, past the page cache; may be nil
}

// write creates or replaces the target's file with what fill writes, or leaves everything as it was.
func (t target) write(fill func(*partial) error) error {
	dir, err := t.folder.tree.root.OpenRoot(cmp.Or(t.folder.path, "."))
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // nothing is written to this descriptor
	mode := fs.FileMode(0o666)
	old, err := dir.Lstat(t.name)
	switch {
	case err == nil && !old.Mode().IsRegular():
		return inTheWay(t.folder.path+t.name, "regular file")
	case err == nil:
		mode = 0o600 // until it has the old file's owner
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	f := &partial{dir: dir, name: newPartialName()}
	// O_NONBLOCK means nothing for a file, but saves the runtime four calls of fcntl.
	if f.File, err = dir.OpenFile(f.name, os.O_RDWR|os.O_CREATE|os.O_EXCL|unix.O_NONBLOCK, mode); err != nil {
		return err
	}
	lockPartial(f.File)
	if old != nil {
		err = f.inherit(asFolder(t.folder.tree.root.Name())+t.folder.path+t.name, old)
	}
	if err == nil {
		err = fill(f)
	}
	if err == nil {
		_ = dir.Chtimes(f.name, time.Time{}, t.modified) // not every file system has times
		err = f.publish(t.name)
	}
	if f.direct != nil {
		err = errors.Join(err, f.direct.Close())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = dir.Remove(f.name) // or else the next run does
	}
	return err
}

func (f *partial) publish(name string) error {
	if err := f.Sync(); err != nil {
		return err
	}
	err := f.dir.Rename(f.name, name)
	if errors.Is(err, fs.ErrNotExist) {
		return errChanged
	}
	return err
}

// reserve finds a full disk before a large transfer. With direct, ranges then bypass the page cache:
// they must reach the drive anyway, and copying them would take most of the CPU time.
func (f *partial) reserve(size int64, direct bool) error {
	if size < pieceBytes {
		return nil
	}
	err := unix.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.EFBIG) {
		return fmt.Errorf("reserve %d bytes: %w", size, err)
	}
	if err == nil && direct {
		f.direct, _ = f.dir.OpenFile(f.name, os.O_WRONLY|unix.O_DIRECT, 0) // it is optional
	}
	return nil
}

func (f *partial) writeRange(p []byte, offset int64) error {
	done := 0
	if f.direct != nil {
		var err error
		done, err = f.direct.WriteAt(p[:len(p)/directAlignment*directAlignment], offset)
		if err != nil && !errors.Is(err, unix.EINVAL) {
			return err
		}
	}
	_, err := f.WriteAt(p[done:], offset+int64(done))
	if err == nil && len(p)-done == rangeBytes { // start writing now, so that the final sync is short
		_ = unix.SyncFileRange(int(f.Fd()), offset, rangeBytes, unix.SYNC_FILE_RANGE_WRITE)
	}
	return err
}

// removeUnlocked removes a partial file if no process is writing it.
func removeUnlocked(root *os.Root, name string) {
	f, err := openLocal(root.OpenFile, name)
	if err != nil {
		return
	}
	defer f.Close() //nolint:errcheck // only locked
	if unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil {
		_ = root.Remove(name) // it may be another user's
	}
}
