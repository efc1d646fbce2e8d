package store

import (
	"sync/atomic"
	"testing"

	"objstore/internal/oerr"
)

// fillingFS is a file system of 100 MiB, whose free space the test sets.
type fillingFS struct {
	FS
	free atomic.Uint64
}

func (f *fillingFS) Statfs(string) (Usage, error) {
	return Usage{Total: 100 << 20, Free: f.free.Load()}, nil
}

func TestADriveIsFullFromARefusalUntilThatWriteWouldFit(t *testing.T) {
	const mib, reserve = 1 << 20, 10 << 20
	fs := &fillingFS{FS: newFaultFS()}
	fs.free.Store(100 * mib)
	r := newRig(t, 1, func(c *Config) {
		c.FS = fs
		c.Drives[0].Reserve, c.Drives[0].SegmentSize = reserve, 16*mib
	})
	for _, step := range []struct {
		name        string
		room, write uint64
		refused     bool
		want        string
	}{
		{"a record without room for a segment", 3 * mib, 4096, true, "full"},
		{"a record with room for a small segment", 6 * mib, 4096, false, "ok"},
		{"a shard that is too large for such a drive", 6 * mib, 80 * mib, true, "ok"},
		{"a shard that does not fit", 6 * mib, 8 * mib, true, "full"},
		{"a smaller shard", 6 * mib, 2 * mib, false, "full"},
		{"too little is freed", 7 * mib, 0, false, "full"},
		{"enough is freed", 9 * mib, 0, false, "ok"},
		{"the refusal is forgotten", 6 * mib, 0, false, "ok"},
	} {
		fs.free.Store(reserve + step.room)
		r.byID(1).space.refresh()
		if step.refused {
			_, err := r.Create(testCtx(t), specOf(1, step.write))
			wantKind(t, err, oerr.DriveFull)
		} else if step.write > 0 {
			r.mustPut(specOf(1, step.write))
		}
		if got := r.Status()[0].State; got != step.want {
			t.Errorf("%s: the drive is %s, want %s", step.name, got, step.want)
		}
	}
}
