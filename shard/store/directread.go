package store

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"objstore/shard"
)

// Reads of a block or more bypass the page cache unless they are likely to be repeated.
//
// A buffered read of uncached data costs ten times the CPU of an O_DIRECT read, which pays only if
// the data is read again before it is evicted. The page cache itself predicts that. A direct read
// leaves just the last page of its range there, as a marker. A read that finds its last page cached
// is buffered: either the data is cached too, or it would have been. So the third read of a hot
// range comes from memory, and a range whose marker is evicted between reads stays direct.
//
// A table of recent reads would have to guess how long the page cache keeps data, whereas the
// marker feels the real memory pressure, cgroup limits included. It is the last page because
// probing the first with RWF_NOWAIT would start read-ahead. Shards that are spliced to a plaintext
// connection always go through the page cache.

// minDirectRead is the least number of bytes that is read with O_DIRECT. At 8+4, a batch reads
// objects of 1 MiB in single blocks. The marker of a shorter read would be too large a part of it.
const minDirectRead = shard.BlockSize

// largeRead is the least number of bytes that is read into the caller's buffer, or in steps.
const largeRead = shard.MinPinnedRead

// fillStep is the size of the reads that bring a shard file into the page cache. Short sequential reads
// make the kernel read ahead into large folios, which are a quarter cheaper to copy than single pages.
const fillStep = 64 << 10

// readMode says how a range is read.
type readMode uint8

const (
	readBuffered readMode = iota // from the page cache, or through it with one call
	readDirect
	readFilling // through the page cache, in steps of fillStep
)

// Uncached needs two system calls, because each can mislead. cachestat(2) is missing before Linux
// 6.5, and sees no pages on stacked file systems. RWF_NOWAIT starts the read of a missing page, and
// succeeds if the device is quick enough.
func (f *osFile) Uncached(off int64) bool {
	if f.Cached(off) {
		return false
	}
	var b [1]byte
	_, err := unix.Preadv2(f.fd, [][]byte{b[:]}, off, unix.RWF_NOWAIT)
	return errors.Is(err, unix.EAGAIN) || (err == nil && f.Cached(off))
}

// Cached reports whether cachestat(2) works and finds the page at off.
func (f *osFile) Cached(off int64) bool {
	var st unix.Cachestat_t
	err := unix.Cachestat(uint(f.fd), &unix.CachestatRange{Off: uint64(off), Len: 1}, &st, 0)
	return err == nil && st.Cache > 0
}

// readModeOf chooses how to read n bytes at off. Segments are opened without read-ahead.
func (d *drive) readModeOf(f File, r *row, off int64, n int) readMode {
	switch last := off + int64(n) - 1; {
	case n < minDirectRead || !d.direct || d.bufferedReads:
	case f.Uncached(last):
		return readDirect
	case n >= largeRead && r.Kind != rowRecord && !f.Cached(off+int64(n)/2) && f.Cached(last):
		return readFilling
	}
	return readBuffered
}

// pread reads from e, with O_DIRECT if src asks for it and it works. It may wait for the device.
func (d *drive) pread(e *fdEntry, src *readSource, b []byte, pos int64) (int, error) {
	switch src.mode {
	case readBuffered:
		return e.f.Pread(b, pos)
	case readFilling:
		return preadInSteps(e.f, b, pos)
	}
	f := d.fds.direct(e)
	if f == nil {
		opened, err := d.fs.Open(src.path(d), syscall.O_RDONLY|unix.O_DIRECT)
		if err != nil { // out of descriptors, or deleted since e was opened
			return e.f.Pread(b, pos)
		}
		f = d.fds.addDirect(e, opened)
	}
	n, err := f.Pread(b, pos)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EFAULT) { // unsuitable alignment or memory
		return e.f.Pread(b, pos)
	}
	if err == nil {
		d.met.directBytes.Add(int64(n))
		e.f.Fadvise(pos+int64(len(b))-1, 1, unix.FADV_WILLNEED) // before Linux 5.9 the probe leaves no marker
	}
	return n, err
}

func preadInSteps(f File, b []byte, pos int64) (done int, err error) {
	for step := range slices.Chunk(b, fillStep) {
		n, err := f.Pread(step, pos+int64(done))
		done += n
		if err != nil || n < len(step) {
			return done, err
		}
	}
	return done, nil
}

// pin reports whether the device may read straight into dst. If so, readPinned must follow.
func (d *drive) pin(ctx context.Context, buf *shard.Buf, dst []byte) bool {
	return buf != nil && len(dst) >= largeRead && reflect.ValueOf(dst).Pointer()%shard.Align == 0 &&
		buf.Pin(ctx, d.cfg.ID)
}

// readPinned fills dst. The kernel splits a direct read into concurrent requests.
// buf stays pinned until the read returns, even if the caller leaves earlier.
func (d *drive) readPinned(ctx context.Context, src readSource, pos int64, buf *shard.Buf, dst []byte) ([]uint32, error) {
	slot, err := d.reads.acquire(ctx)
	if err != nil {
		buf.Unpin(d.cfg.ID)
		return nil, err
	}
	done := make(chan struct{})
	table, err := inSlot(ctx, d, d.reads, slot, func() ([]uint32, error) {
		defer close(done)
		defer buf.Unpin(d.cfg.ID)
		return d.readInto(&src, pos, dst)
	}, nil)
	select {
	case <-done:
		return table, err
	default:
		return nil, &shard.PendingRead{Err: err, Done: done}
	}
}
