package store

import (
	"bytes"
	"os"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testwait"
	"objstore/shard"
)

// cachedBytes returns how much of a file is in the page cache.
func cachedBytes(t *testing.T, f *os.File) int {
	var st unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &st, 0); err != nil {
		t.Skip("cachestat does not work here: ", err)
	}
	return int(st.Cache) * os.Getpagesize()
}

// evict opens the file that holds a shard, and removes it from the page cache.
func (r *rig) evict(t *testing.T, spec *shard.Spec) *os.File {
	d, key := r.all()[0], keyOf(spec.Blob, spec.Index)
	row, _, err := d.index.get(key)
	must(t, err)
	f, err := os.Open((&readSource{key: key, row: row}).path(d))
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	_, err = f.Read(make([]byte, 1))
	must(t, err)
	if cachedBytes(t, f) == 0 || (&osFile{fd: int(f.Fd())}).PreadCached(make([]byte, 1), 0) == 0 {
		t.Skip("the temporary folder does not support both cachestat and RWF_NOWAIT")
	}
	testwait.Until(t, "the file is evicted", func() bool {
		must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		return cachedBytes(t, f) == 0
	})
	d.fds.closeAll()
	return f
}

// readInPieces reads a whole shard with one call for each piece, and returns the reads of the device.
func (r *rig) readInPieces(t *testing.T, spec *shard.Spec, piece uint64) int64 {
	before, got := r.Metrics()[0].DeviceReads, make([]byte, spec.Length)
	for off := uint64(0); off < spec.Length; off += piece {
		req := shard.ReadRequest{Ref: spec.Ref, Offset: off, Length: piece}
		must(t, r.ReadChecked(testCtx(t), req, nil, got[off:][:piece]))
	}
	if !bytes.Equal(got, content(spec)) {
		t.Fatal("the bytes differ")
	}
	return r.Metrics()[0].DeviceReads - before
}

func TestSmallReadsEnterThePageCacheOnlyWhenRepeated(t *testing.T) {
	if os.Getpagesize() > shard.Align {
		t.Skip("a marker page is too large a part of a block")
	}
	for name, tc := range map[string]struct{ length, piece uint64 }{
		"a record of one block": {64 << 10, 64 << 10},
		"a record at once":      {128 << 10, 128 << 10},
		"a record by blocks":    {128 << 10, 64 << 10},
		"a file by blocks":      {2 << 20, 64 << 10},
		"a file by two blocks":  {2 << 20, 128 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			r, spec := directRig(t, nil, Limits{}), specOf(1, tc.length)
			r.mustPut(spec)
			f := r.evict(t, &spec)
			r.readInPieces(t, &spec, tc.piece)
			if n := cachedBytes(t, f); n > int(tc.length/8) {
				t.Errorf("the first read cached %d of %d bytes", n, tc.length)
			}
			r.readInPieces(t, &spec, tc.piece)
			if n := r.readInPieces(t, &spec, tc.piece); n != 0 {
				t.Errorf("the third read took %d device reads", n)
			}
		})
	}
}

// probeCounter counts the questions that a drive asks about the page cache.
type probeCounter struct {
	*osFile
	probes atomic.Int32
}

func (f *probeCounter) Uncached(off int64) bool {
	f.probes.Add(1)
	return f.osFile.Uncached(off)
}

func (f *probeCounter) Cached(off int64) bool {
	f.probes.Add(1)
	return f.osFile.Cached(off)
}

func TestACachedSmallReadProbesThePageCacheAtMostOnce(t *testing.T) {
	r, spec := directRig(t, nil, Limits{}), specOf(1, 1<<20)
	r.mustPut(spec)
	file := r.evict(t, &spec)
	_, err := file.ReadAt(make([]byte, spec.Length), 0)
	must(t, err)
	for length, want := range map[int]int32{60 << 10: 0, 64 << 10: 1, 192 << 10: 1} {
		for _, stored := range []row{{Kind: rowRecord}, {Kind: rowFile}} {
			f := &probeCounter{osFile: &osFile{fd: int(file.Fd())}}
			mode := r.all()[0].readModeOf(f, &stored, headerSize, length)
			if mode != readBuffered || f.probes.Load() != want {
				t.Errorf("%d bytes of kind %v: mode %d after %d probes, want %d probes", length, stored.Kind, mode, f.probes.Load(), want)
			}
		}
	}
}
