package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// Uncached is true when a fault hides the page cache.
func (f *faultFile) Uncached(off int64) bool {
	return f.fs.do("cached", f.path) != nil || f.File.Uncached(off)
}

// readBuf reads a whole shard into a new pool buffer, compares it and releases the buffer.
func (r *rig) readBuf(ctx context.Context, spec *shard.Spec) error {
	buf, err := r.pool.Get(ctx, int(spec.Length))
	if err != nil {
		return err
	}
	defer buf.Release()
	clear(buf.B)
	ep := shard.Counted(r.Store, "local", func(string, int, time.Duration) {})
	err = ep.ReadChecked(ctx, shard.ReadRequest{Ref: spec.Ref, Length: spec.Length}, buf, buf.B)
	if err == nil && !bytes.Equal(buf.B, content(spec)) {
		err = errors.New("bytes differ though the checksums fit")
	}
	return err
}

// wantRead reads a shard and checks how: "direct", or "buffered", which includes "cached".
func (r *rig) wantRead(spec *shard.Spec, want string) {
	r.t.Helper()
	before := r.Metrics()[0]
	if err := r.readBuf(testCtx(r.t), spec); err != nil {
		r.t.Fatal(err)
	}
	after, wantDirect := r.Metrics()[0], int64(0)
	if want == "direct" {
		wantDirect = int64(spec.Length)
	}
	direct, device := after.DirectReadBytes-before.DirectReadBytes, after.DeviceReads-before.DeviceReads
	if direct != wantDirect || (want == "cached" && device > 0) {
		r.t.Fatalf("%d bytes took %d device reads with %d direct bytes, want a %s read", spec.Length, device, direct, want)
	}
}

// directRig returns a store on a disk that supports O_DIRECT.
func directRig(t *testing.T, fs FS, limits Limits) *rig {
	r := newRig(t, 1, func(c *Config) {
		onDisk(t)(c)
		c.FS, c.Limits = fs, limits
	})
	if !r.Status()[0].DirectIO {
		t.Skip("the temporary folder does not support O_DIRECT")
	}
	return r
}

func TestOnlyRangesThatAreReadAgainEnterThePageCache(t *testing.T) {
	r := directRig(t, nil, Limits{})
	r.all()[0].bounce.Close()                                         // a read that needs a second copy fails
	for _, length := range []uint64{512 << 10, 3<<20 + shard.Align} { // a record, a file
		spec := specOf(1, length)
		r.mustPut(spec)
		d, key := r.all()[0], keyOf(spec.Blob, spec.Index)
		row, _, err := d.index.get(key)
		if err != nil {
			t.Fatal(err)
		}
		file, err := os.Open((&readSource{key: key, row: row}).path(d))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		f, marker := &osFile{fd: int(file.Fd())}, int64(row.Offset)+headerSize+int64(length)-1
		if _, err := f.Pread(make([]byte, 1), marker); err != nil {
			t.Fatal(err)
		}
		if !f.Cached(marker) || f.PreadCached(make([]byte, 1), marker) == 0 {
			t.Skip("the temporary folder does not support both cachestat and RWF_NOWAIT")
		}
		for range 3 {
			testwait.Until(t, "the marker is evicted", func() bool {
				f.Fadvise(0, 0, unix.FADV_DONTNEED)
				return !f.Cached(marker)
			})
			r.wantRead(&spec, "direct")
			if f.Cached(marker - int64(length)/2) {
				t.Fatal("a direct read filled the page cache")
			}
		}
		if mode := d.readModeOf(f, &row, marker+1-int64(length), int(length)); (mode == readFilling) == (row.Kind == rowRecord) {
			t.Errorf("the repeated read of %d bytes has mode %d", length, mode)
		}
		d.bounce = shard.NewPool(defaultBounceBytes) // read-ahead may leave only a small rest
		r.wantRead(&spec, "buffered")
		d.bounce.Close()
		r.wantRead(&spec, "cached")
		d.fds.closeAll()
		r.wantRead(&spec, "cached")
	}
}

func TestDirectReadsFallBackAndReportDamage(t *testing.T) {
	fs := newFaultFS()
	r := directRig(t, fs, Limits{OpenFiles: 3})
	spec, other := specOf(1, 2<<20), specOf(1, 1<<20)
	r.mustPut(spec)
	r.mustPut(other)
	coldAndFailOnce := func(failing string, err error) {
		var failed atomic.Bool
		fs.set(func(op, path string) error {
			if op == failing && path == shardPath(r.cfg.Drives[0].Path, keyOf(spec.Blob, spec.Index)) && !failed.Swap(true) {
				return err
			}
			return failOn("cached", "", syscall.EAGAIN)(op, path)
		})
	}
	r.state(&spec, false) // opens the buffered descriptor
	coldAndFailOnce("open", syscall.EMFILE)
	r.wantRead(&spec, "buffered")
	coldAndFailOnce("pread", syscall.EINVAL)
	r.wantRead(&spec, "buffered")
	coldAndFailOnce("pread", syscall.EIO)
	wantKind(t, r.readBuf(testCtx(t), &spec), oerr.Corrupt)
	r.wantRead(&spec, "direct")

	r.wantRead(&other, "direct")
	if n := r.all()[0].fds.mu.lru.Len(); n != 1 {
		t.Fatalf("%d files with two descriptors each are open, with a limit of 3", n)
	}
	if err := os.Truncate(r.state(&other, false).Path, 500_001); err != nil {
		t.Fatal(err)
	}
	wantKind(t, r.readBuf(testCtx(t), &other), oerr.Corrupt)

	for _, directIO := range []string{"auto", "off"} {
		r.close()
		r.cfg.Drives[0].DirectIO, r.cfg.BufferedReads = directIO, directIO == "auto"
		r.open()
		r.wantRead(&spec, "buffered")
	}
	if n := r.pool.InUse(); n != 0 {
		t.Fatalf("%d bytes stay pinned", n)
	}
}

func TestAHungReadKeepsItsBufferOutOfThePool(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) {
		c.FS, c.Limits = fs, Limits{ReadWorkers: 1, CloseWithin: time.Millisecond}
	})
	d, spec := r.all()[0], specOf(1, 1<<20)
	r.mustPut(spec)
	r.mustCheck(&spec)
	ctx, cancel := context.WithCancel(testCtx(t))
	defer cancel()
	hung := make(chan struct{})
	answer := sync.OnceFunc(func() { close(hung) })
	defer answer()
	fs.set(func(op, path string) error {
		if op == "pread" {
			cancel()
			<-hung
		}
		return failOn("cached", "", syscall.EAGAIN)(op, path)
	})
	pending := r.readBuf(ctx, &spec)
	wantKind(t, pending, oerr.Canceled)

	queued, giveUp := context.WithCancel(testCtx(t))
	result := make(chan error, 1)
	go func() { result <- r.readBuf(queued, &spec) }()
	testwait.Until(t, "a second read waits for the slot", func() bool { return d.reads.waiting.Load() == 1 })
	giveUp()
	shard.AwaitRead(<-result) // returns, because that read never reached the drive

	if err := r.Close(); err == nil {
		t.Error("Close did not report the hung read")
	}
	if n := r.pool.InUse(); n != 1<<20 {
		t.Errorf("%d bytes are in use, want the hung read's buffer", n)
	}
	answer()
	shard.AwaitRead(pending)
	if n := r.pool.InUse(); n != 0 {
		t.Errorf("%d bytes are in use after the drive has answered", n)
	}
	<-d.closed
}
