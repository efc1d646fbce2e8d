package store

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// takeAllSpace fills a file system with a foreign file, and returns its path.
func takeAllSpace(t *testing.T, dir string) string {
	t.Helper()
	f, err := os.CreateTemp(dir, "foreign")
	must(t, err)
	defer f.Close()
	var size int64
	for step := int64(64 << 20); step >= 1024; {
		if err := syscall.Fallocate(int(f.Fd()), 0, size, step); isNoSpace(err) {
			step /= 2
		} else {
			must(t, err)
			size += step
		}
	}
	return f.Name()
}

// fillSegment writes records until the active segment has no room for a tombstone.
func (r *rig) fillSegment() (specs []shard.Spec) {
	for log := &r.byID(1).log; len(specs) == 0 || log.room() > 0; {
		n := int64(256 << 10)
		if room := log.room(); room > 0 && room < 2*n {
			n = room - headerSize
		}
		specs = append(specs, specOf(1, uint64(n)))
		r.mustPut(specs[len(specs)-1])
	}
	return specs
}

func TestSpaceFreedByOthersIsUsableAtOnce(t *testing.T) {
	dir := mount(t, "none", "tmpfs", "size=64m", 0)
	r := newRig(t, 1, func(c *Config) { c.Drives[0].Path = dir })
	for _, length := range []uint64{4096, shard.SegmentLimit} {
		foreign := takeAllSpace(t, dir)
		r.byID(1).space.refresh()
		_, err := r.put(testCtx(t), specOf(1, length), 1<<20)
		wantKind(t, err, oerr.DriveFull)
		must(t, os.Remove(foreign))
		r.mustPut(specOf(1, length))
	}
}

func TestRecordsUseFreeSpaceThatIsLessThanASegment(t *testing.T) {
	dir := mount(t, "none", "tmpfs", "size=32m", 0)
	r := newRig(t, 1, func(c *Config) { c.Drives[0].Path, c.Drives[0].SegmentSize = dir, 64<<20 })
	specs := append(r.fillSegment(), r.fillSegment()...)
	r.crash()
	r.open()
	for i := range specs {
		r.mustCheck(&specs[i])
	}
}

func TestDeletesFreeADriveThatHasNoFreeBlock(t *testing.T) {
	for _, fstype := range []string{"tmpfs", "ext4", "xfs"} {
		t.Run(fstype, func(t *testing.T) {
			source, options := "none", "size=64m"
			if fstype != "tmpfs" {
				if testing.Short() {
					t.Skip("makes a file system")
				}
				source, options = loopFS(t, fstype, 300<<20), ""
			}
			dir := mount(t, source, fstype, options, 0)
			r := newRig(t, 1, func(c *Config) { c.Drives[0].Path, c.Drives[0].Ballast = dir, 2<<20 })
			var specs []shard.Spec
			for range 8 { // ext4 counts up to 5 % as not available even when it is free
				specs = append(specs, r.fillSegment()...)
			}
			file := specOf(1, 2<<20)
			r.mustPut(file)
			takeAllSpace(t, dir)
			for _, spec := range append(specs[1:], file) {
				must(t, r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0])
			}
			for _, length := range []uint64{512 << 10, 4 << 20} {
				testwait.Until(t, "a write succeeds", func() bool {
					_, err := r.put(testCtx(t), specOf(1, length), 1<<20)
					if err != nil {
						wantKind(t, err, oerr.DriveFull)
					}
					return err == nil
				})
			}
			r.mustCheck(&specs[0])
		})
	}
}

func TestAHoleThatCouldNotBePunchedIsTriedAgain(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) { c.FS = fs })
	spec := specOf(1, 64<<10)
	r.mustPut(spec)
	var failed atomic.Bool
	fs.set(func(op, path string) error {
		if op == "fallocate" && filepath.Ext(path) == ".seg" && !failed.Swap(true) {
			return syscall.ENOSPC // splitting an extent may need a block
		}
		return nil
	})
	must(t, r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0])
	testwait.Until(t, "the hole is punched", func() bool { return r.Metrics()[0].PunchedBytes > 0 })
}

func TestADriveWithoutInodesIsFull(t *testing.T) {
	dir := mount(t, "none", "tmpfs", "size=64m,nr_inodes=400", 0)
	r := newRig(t, 1, func(c *Config) { c.Drives[0].Path, c.Drives[0].Reserve = dir, 1<<20 })
	foreign, err := os.MkdirTemp(dir, "")
	for err == nil {
		_, err = os.MkdirTemp(foreign, "")
	}
	r.byID(1).space.refresh()
	if s := r.Status()[0]; s.State != "full" {
		t.Fatalf("%+v", s)
	}
	must(t, os.RemoveAll(foreign))
	r.mustPut(specOf(1, shard.SegmentLimit))
}

// Pebble blocks writes when too many memtables wait for a flush, and the drive would be fenced as hanging.
func TestAnIndexThatCannotFlushRefusesWritesInsteadOfBlocking(t *testing.T) {
	dir := mount(t, "none", "tmpfs", "size=64m", 0)
	r := newRig(t, 1, func(c *Config) { c.Drives[0].Path = dir })
	spec := specOf(1, 4096)
	r.mustPut(spec)
	x, foreign := r.byID(1).index, takeAllSpace(t, dir)
	for range 100 {
		if err := x.flush(); !isNoSpace(err) {
			t.Fatalf("a flush without space: %v", err)
		}
	}
	must(t, x.admit())
	for x.admit() == nil {
		must(t, x.db.Set([]byte(keyClean), make([]byte, 64<<10), pebble.NoSync))
	}
	must(t, x.db.Delete([]byte(keyClean), pebble.NoSync))
	wantKind(t, r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0], oerr.DriveFull)
	must(t, os.Remove(foreign))
	testwait.Until(t, "the delete succeeds", func() bool { return r.Delete(testCtx(t), []shard.Ref{spec.Ref})[0] == nil })
	must(t, r.Liftable(1))
}
