package host

import (
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// compactionCategory is how Pebble marks the files that a compaction writes.
const compactionCategory vfs.DiskWriteCategory = "pebble-compaction"

// compactionFloor is a file system on which compactions leave some bytes free.
//
// A compaction frees its input only when its output is complete, and Pebble starts it whether or
// not that fits. Its failure is harmless, but a log write or a flush that meets the full drive
// meanwhile closes the stores. So the compaction fails first, and Pebble deletes its output.
type compactionFloor struct {
	vfs.FS
	dir   string
	limit uint64        // of bytes: one memtable of each store
	bytes atomic.Uint64 // 0 while the drive is not low on space
}

// adjust sets the floor, and returns the free bytes. Most of them stay open to compactions, or a
// drive that is nearly full could never free anything.
func (f *compactionFloor) adjust() (free uint64, err error) {
	usage, err := f.GetDiskUsage(f.dir)
	f.bytes.Store(min(usage.AvailBytes/4, f.limit))
	return usage.AvailBytes, err
}

func (f *compactionFloor) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil || category != compactionCategory {
		return file, err
	}
	return compactionOutput{file, f}, nil
}

func (f *compactionFloor) Unwrap() vfs.FS { return f.FS }

type compactionOutput struct {
	vfs.File
	fs *compactionFloor
}

func (o compactionOutput) Write(p []byte) (int, error) {
	if floor := o.fs.bytes.Load(); floor > 0 {
		if usage, err := o.fs.GetDiskUsage(o.fs.dir); err == nil && usage.AvailBytes < floor+uint64(len(p)) {
			return 0, fmt.Errorf("a compaction must leave %d bytes free: %w", floor, syscall.ENOSPC)
		}
	}
	return o.File.Write(p)
}
