package host

import (
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// maxClosingTables is how many of a drive's tables may wait to be closed when it opens another.
const maxClosingTables = 64

// NewFileCache returns a cache of open tables for a number of hosts with these limits. One large
// group can use what the others leave. The caller calls Unref when it has opened the hosts.
func NewFileCache(l Limits, hosts int) *pebble.FileCache {
	l.setDefaults()
	hosts = max(hosts, 1)
	return pebble.NewFileCache(hosts*fileCacheShards, hosts*pebble.FileCacheSize(l.OpenTables))
}

// closingFS closes a drive's tables in a goroutine of that drive.
//
// Pebble's file cache closes evicted tables in one goroutine for each shard. When that falls 100
// tables behind, the next eviction waits with the shard locked. So if hosts share the cache, a
// close that hangs on one drive would stop the reads of all. Opening and reading hold no such lock.
//
// The invariant: closing a table never waits for the drive. Opening one waits instead, which bounds
// the descriptors and affects only that drive.
type closingFS struct {
	vfs.FS
	closed sync.Cond // signalled after each close
	mu     struct {
		sync.Mutex
		queue []vfs.File // a goroutine is closing the first one
	}
}

func newClosingFS(fs vfs.FS) *closingFS {
	c := &closingFS{FS: fs}
	c.closed.L = &c.mu
	return c
}

func (c *closingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !strings.HasSuffix(name, ".sst") {
		return c.FS.Open(name, opts...)
	}
	c.wait(maxClosingTables)
	f, err := c.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return &closingFile{File: f, fs: c}, nil
}

func (c *closingFS) Unwrap() vfs.FS { return c.FS }

// wait returns when at most that many tables are still to be closed.
func (c *closingFS) wait(tables int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.mu.queue) > tables {
		c.closed.Wait()
	}
}

// closeQueued closes f, which is the first in the queue, and then the others.
func (c *closingFS) closeQueued(f vfs.File) {
	for f != nil {
		_ = f.Close() // guardFS records the failure
		f = nil
		c.mu.Lock()
		c.mu.queue = c.mu.queue[1:]
		if len(c.mu.queue) > 0 {
			f = c.mu.queue[0]
		}
		c.mu.Unlock()
		c.closed.Broadcast()
	}
}

// closingFile is a table that was opened for reading.
type closingFile struct {
	vfs.File
	fs *closingFS
}

func (f *closingFile) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.mu.queue = append(f.fs.mu.queue, f.File)
	if len(f.fs.mu.queue) == 1 {
		go f.fs.closeQueued(f.File)
	}
	return nil
}
