package devcluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Preallocated space of a dev drive. The server's defaults, up to 1 GiB and 256 MiB, assume a whole device per drive.
const (
	ballastBytes = 16 << 20
	segmentBytes = 16 << 20
)

// shrinkDrive frees the preallocated space of a drive that was formatted with the server's defaults: most of the ballast,
// and the unwritten end of the newest segment. Segments keep their length and content. The ballast shrinks last, because
// its size shows whether the work is done.
func shrinkDrive(dir string) error {
	ballast := filepath.Join(dir, "ballast")
	info, err := os.Stat(ballast)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || info.Size() <= ballastBytes {
		return err
	}
	lock, err := lockDrive(dir)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()                       // no data is written
	segments, err := fs.Glob(os.DirFS(dir), "segments/*.seg") // sorted, oldest first
	if err == nil && len(segments) > 0 {
		err = freeTrailingZeros(filepath.Join(dir, segments[len(segments)-1]))
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return os.Truncate(ballast, ballastBytes)
}

// lockDrive takes the lock of the drive's shard index. A server holds that lock for as long as it may write segments.
func lockDrive(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "index", "LOCK"), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		return nil, errors.Join(fmt.Errorf("the drive is in use: %w", err), f.Close())
	}
	return f, nil
}

// freeTrailingZeros replaces the zeros at the end of a file with a hole, in steps of 1 MiB.
func freeTrailingZeros(path string) error {
	const step = 1 << 20
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // no data is written
	info, err := f.Stat()
	if err != nil {
		return err
	}
	block, zeros := make([]byte, step), make([]byte, step)
	end := info.Size()
	for ; end >= step; end -= step {
		if _, err := f.ReadAt(block, end-step); err != nil {
			return err
		}
		if !bytes.Equal(block, zeros) {
			break
		}
	}
	if end == info.Size() {
		return nil
	}
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, end, info.Size()-end)
}
