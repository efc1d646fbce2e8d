package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// spare formats a drive that the rig's store does not have.
func (r *rig) spare(id ident.Drive) DriveConfig {
	r.t.Helper()
	dc := DriveConfig{ID: id, Incarnation: 1, UUID: ident.New(), Path: fastDir(r.t), Reserve: -1, Ballast: -1, SegmentSize: minSegment}
	if err := Format(nil, r.cfg.Cluster, dc); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { // before the folder is removed, which would fence the drive
		if r.Store != nil {
			r.Close()
		}
	})
	return dc
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openUnder returns the files below dir that this process has open.
func openUnder(dir string) (paths []string) {
	fds, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range fds {
		if p, err := os.Readlink(fd); err == nil && strings.HasPrefix(p, dir) {
			paths = append(paths, p)
		}
	}
	return paths
}

// hangOn blocks one kind of operation below dir until release is called.
func hangOn(t testing.TB, fs *faultFS, op, dir string) (hung *atomic.Int64, release func()) {
	hung, gate := new(atomic.Int64), make(chan struct{})
	fs.set(func(o, path string) error {
		if o == op && strings.HasPrefix(path, dir) {
			hung.Add(1)
			<-gate
		}
		return nil
	})
	release = sync.OnceFunc(func() { close(gate) })
	t.Cleanup(release)
	return hung, release
}

func TestDrivesAreAddedAndRemovedUnderLoad(t *testing.T) {
	r := newRig(t, 0, func(c *Config) {
		c.OnFence = func(id ident.Drive, cause error) { t.Errorf("drive %d was fenced: %v", id, cause) }
	})
	must(t, r.Add(r.spare(1)))
	flapping := r.spare(2)
	var acked [3]atomic.Int64
	var kept sync.Map
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	for i := range 4 {
		id := ident.Drive(1 + i%2)
		wg.Go(func() {
			for n := 0; !stop.Load(); n++ {
				spec := specOf(id, []uint64{4096, shard.SegmentLimit}[i/2])
				_, err := r.put(context.Background(), spec, 256<<10)
				if err == nil {
					acked[id].Add(1)
					err = r.check(&spec)
					if id == 2 && n%4 == 0 {
						kept.Store(&spec, true)
					} else if err == nil {
						err = r.Delete(context.Background(), []shard.Ref{spec.Ref})[0]
					}
				}
				if err != nil && (id == 1 || !oerr.Is(err, oerr.Unavailable)) {
					t.Errorf("drive %d: %v", id, err)
					return
				}
				r.Status()
				r.Metrics()
				r.Trim()
			}
		})
	}
	for range 10 {
		must(t, r.Add(flapping))
		a, b := acked[1].Load(), acked[2].Load()
		testwait.Until(t, "both drives take writes", func() bool { return t.Failed() || (acked[1].Load() > a && acked[2].Load() > b+4) })
		must(t, r.Remove(2))
		if open := openUnder(flapping.Path); len(open) > 0 || len(r.Status()) != 1 {
			t.Fatalf("after Remove: open files %v, status %v", open, r.Status())
		}
	}
	stop.Store(true)
	wg.Wait()
	must(t, r.Add(flapping))
	for spec := range kept.Range {
		r.mustCheck(spec.(*shard.Spec))
	}
}

func TestAddRefusesAnIDOrPathInUse(t *testing.T) {
	r := newRig(t, 1, nil)
	samePath := r.cfg.Drives[0]
	samePath.ID = 2
	for _, dc := range []DriveConfig{r.spare(1), samePath} {
		if err := r.Add(dc); !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), "in use") {
			t.Errorf("add of drive %d at %s: %v", dc.ID, dc.Path, err)
		}
	}
	if err := r.Remove(2); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("remove of an unknown drive: %v", err)
	}
	r.mustPut(specOf(1, 4096))
	r.close()
	if err := r.Add(r.spare(2)); !oerr.Is(err, oerr.Closed) {
		t.Errorf("add after Close: %v", err)
	}
}

func TestAFailedAddLeavesNothingBehind(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) {
		c.FS = fs
		c.OnFence = func(id ident.Drive, cause error) { t.Errorf("drive %d was fenced: %v", id, cause) }
	})
	dc, spec := r.cfg.Drives[0], specOf(1, 4096)
	r.mustPut(spec)
	must(t, r.Remove(1))
	before := goleak.IgnoreCurrent()
	for _, c := range []struct {
		op, part string
		errno    syscall.Errno
	}{
		{"open", superName, syscall.EACCES}, {"pread", superName, syscall.EIO}, {"open", "probe", syscall.EROFS},
		{"statfs", "", syscall.EIO}, {"readdir", "segments", syscall.EIO}, {"open", ".seg", syscall.EMFILE},
		{"fdatasync", ".seg", syscall.EIO}, {"readdir", "shards/80", syscall.EUCLEAN},
	} {
		fs.set(failOn(c.op, c.part, c.errno))
		if err := r.Add(dc); !errors.Is(err, c.errno) {
			t.Fatalf("%v: Add returned %v", c, err)
		}
		if open := openUnder(dc.Path); len(open) > 0 || len(r.Status()) > 0 {
			t.Fatalf("%v: open files %v, status %v", c, open, r.Status())
		}
		goleak.VerifyNone(t, before)
	}
	fs.set(nil)
	must(t, r.Add(dc))
	r.mustCheck(&spec)
}

func TestAHangingAddBlocksNoOtherAndCloseEndsIt(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 0, func(c *Config) { c.FS = fs })
	slow := r.spare(1)
	hung, release := hangOn(t, fs, "readdir", slow.Path)
	added, closed := make(chan error, 1), make(chan error, 1)
	go func() { added <- r.Add(slow) }()
	testwait.Until(t, "the first Add hangs", func() bool { return hung.Load() > 0 })
	must(t, r.Add(r.spare(2)))
	r.mustPut(specOf(2, 4096))
	go func() { closed <- r.Close() }()
	testwait.Until(t, "Close has begun", func() bool { return r.byID(2).stopped("") != nil })
	release()
	must(t, <-closed)
	if err, open := <-added, openUnder(slow.Path); !oerr.Is(err, oerr.Closed) || len(open) > 0 {
		t.Fatalf("Add returned %v, open files %v", err, open)
	}
}

func TestAddGivesUpOnAHangingDevice(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 0, func(c *Config) { c.FS, c.Limits.FenceAfter = fs, 50*time.Millisecond })
	dc := r.spare(1)
	_, release := hangOn(t, fs, "readdir", dc.Path)
	if err := r.Add(dc); !oerr.Is(err, oerr.Unavailable) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Add returned %v", err)
	}
	release()
	testwait.Until(t, "the files are closed", func() bool { return len(openUnder(dc.Path)) == 0 })
}

func TestRemoveAbandonsAHangingDriveWhichThenLeavesItsPathAlone(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) { c.FS = fs })
	dc, old := r.cfg.Drives[0], r.byID(1)
	old.limits.CloseWithin = 50 * time.Millisecond
	file, record := specOf(1, shard.SegmentLimit), specOf(1, 4096)
	r.mustPut(record)
	r.mustPut(file)
	file.Repair = true // renames a file when the sync returns
	hung, release := hangOn(t, fs, "fdatasync", dc.Path)
	ended := make(chan error, 2)
	go func() {
		_, err := r.put(context.Background(), file, 256<<10)
		ended <- err
	}()
	go func() { ended <- r.Delete(context.Background(), []shard.Ref{record.Ref})[0] }()
	testwait.Until(t, "both syncs hang", func() bool { return hung.Load() == 2 })
	fs.set(nil)
	for _, err := range []error{r.Remove(1), <-ended, <-ended, r.check(&record)} {
		if !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("got %v, want Unavailable", err)
		}
	}
	if err := r.Add(dc); !oerr.Is(err, oerr.InvalidArgument) {
		t.Fatalf("add of a folder that is still open: %v", err)
	}

	// A new incarnation takes the path.
	moved := filepath.Join(filepath.Dir(dc.Path), fmt.Sprint("objstore-test-moved-", ident.New()))
	must(t, os.Rename(dc.Path, moved))
	t.Cleanup(func() { must(t, os.RemoveAll(moved)) })
	must(t, os.Mkdir(dc.Path, 0o700))
	dc.Incarnation = 2
	dc.UUID = ident.New()
	file.Incarnation = 2
	must(t, Format(nil, r.cfg.Cluster, dc))
	must(t, r.Add(dc))
	r.mustPut(file)
	must(t, os.WriteFile(shardPath(dc.Path, keyOf(file.Blob, file.Index))+repairSuffix, []byte("unfinished"), 0o600))
	release()
	<-old.closed
	r.mustCheck(&file)
	if open := openUnder(moved); len(open) > 0 {
		t.Fatalf("still open: %v", open)
	}
}

func TestOnFenceMayRemoveTheDrive(t *testing.T) {
	removed := make(chan error, 1)
	var r *rig
	r = newRig(t, 1, func(c *Config) { c.OnFence = func(id ident.Drive, _ error) { removed <- r.Remove(id) } })
	must(t, r.Fence(1, errors.New("test")))
	must(t, <-removed)
}
