package host

import (
	"bufio"
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const tableBufferBytes = 128 << 10

// tableFS buffers the writes to Pebble's table files. Pebble's own buffer is 4 KiB, which costs a system call for each
// inline body in every flush and compaction. Pebble writes a table in order, and syncs and closes it before reading it.
type tableFS struct{ vfs.FS }

func (fs tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return &tableFile{File: f, buf: bufio.NewWriterSize(f, tableBufferBytes)}, nil
}

func (fs tableFS) Unwrap() vfs.FS { return fs.FS }

// tableFile writes out its buffer before every kind of sync.
type tableFile struct {
	vfs.File
	buf *bufio.Writer
}

func (f *tableFile) Write(p []byte) (int, error) { return f.buf.Write(p) }

func (f *tableFile) Sync() error {
	if err := f.buf.Flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *tableFile) SyncData() error {
	if err := f.buf.Flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.buf.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *tableFile) Close() error { return errors.Join(f.buf.Flush(), f.File.Close()) }
