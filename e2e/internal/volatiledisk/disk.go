package main

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// sector is the unit that is written atomically. Requests must be aligned to it.
const sector = 4096

// power is the supply that all disks share. Its lock guards the disks too, which makes a cut atomic.
type power struct {
	mu    sync.Mutex
	disks []*disk
	rnd   *rand.Rand
	off   chan struct{} // nil while the power is on; flushes wait until it is closed
	boot  int           // counts restores
}

// disk is a medium behind a write cache.
type disk struct {
	fs.Inode
	power  *power
	medium *os.File
	size   uint64
	cache  map[int64][]byte // sectors written since the last flush, by offset
}

// attach gives each disk a file in root.
func (p *power) attach(root *fs.Inode) {
	for i, d := range p.disks {
		root.AddChild(strconv.Itoa(i), root.NewPersistentInode(context.Background(), d, fs.StableAttr{}), false)
	}
}

// cut decides what survives. A disk may write back its cache at any time and in any order. So at half of the cuts each
// cached sector survives with a probability of one half; at the others none does.
func (p *power) cut() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.off = make(chan struct{})
	if p.rnd.IntN(2) == 0 {
		return nil
	}
	for _, d := range p.disks {
		if err := d.writeBackLocked(func() bool { return p.rnd.IntN(2) == 0 }); err != nil {
			return err
		}
	}
	return nil
}

func (p *power) restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range p.disks {
		clear(d.cache)
	}
	p.off = nil
	p.boot++
}

// writeBackLocked moves the chosen sectors from the cache to the medium.
func (d *disk) writeBackLocked(chosen func() bool) error {
	for _, off := range slices.Sorted(maps.Keys(d.cache)) {
		if !chosen() {
			continue
		}
		if _, err := d.medium.WriteAt(d.cache[off], off); err != nil {
			return err
		}
		delete(d.cache, off)
	}
	return nil
}

// Getattr implements fs.NodeGetattrer.
func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, d.size
	return 0
}

// Open implements fs.NodeOpener. The kernel must not cache the file.
func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	d.power.mu.Lock()
	defer d.power.mu.Unlock()
	return &handle{d, d.power.boot}, fuse.FOPEN_DIRECT_IO, 0
}

// handle is an open disk. It works until the next restore: another mount namespace can keep an unmounted file system
// alive, and that must not write to the disk later.
type handle struct {
	disk *disk
	boot int
}

func (h *handle) usableLocked(off int64, n int) bool {
	return h.boot == h.disk.power.boot && off%sector == 0 && n%sector == 0
}

// Read implements fs.FileReader.
func (h *handle) Read(_ context.Context, b []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	d := h.disk
	d.power.mu.Lock()
	defer d.power.mu.Unlock()
	if _, err := d.medium.ReadAt(b, off); err != nil || !h.usableLocked(off, len(b)) {
		return nil, syscall.EIO
	}
	for i := 0; i < len(b); i += sector {
		copy(b[i:], d.cache[off+int64(i)])
	}
	return fuse.ReadResultData(b), 0
}

// Write implements fs.FileWriter.
func (h *handle) Write(_ context.Context, b []byte, off int64) (uint32, syscall.Errno) {
	d := h.disk
	b = slices.Clone(b)
	d.power.mu.Lock()
	defer d.power.mu.Unlock()
	if !h.usableLocked(off, len(b)) {
		return 0, syscall.EIO
	}
	for i := 0; i < len(b); i += sector {
		d.cache[off+int64(i)] = b[i : i+sector]
	}
	return uint32(len(b)), 0
}

// Fsync implements fs.FileFsyncer. It is the disk's cache flush.
func (h *handle) Fsync(context.Context, uint32) syscall.Errno {
	p := h.disk.power
	p.mu.Lock()
	if off := p.off; off != nil {
		p.mu.Unlock()
		<-off
		return 0
	}
	defer p.mu.Unlock()
	if !h.usableLocked(0, 0) {
		return syscall.EIO
	}
	return fs.ToErrno(h.disk.writeBackLocked(func() bool { return true }))
}
