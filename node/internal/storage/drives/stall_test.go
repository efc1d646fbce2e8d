package drives

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/node/internal/storage/folder"
	"objstore/shard/store"
)

// stalledFS lists no folder until resume is closed, or gives that call an error.
type stalledFS struct {
	store.FS
	resume chan error
}

func (s stalledFS) ReadDir(path string) ([]string, error) {
	if err := <-s.resume; err != nil {
		return nil, err
	}
	return s.FS.ReadDir(path)
}

func TestADriveThatOpensLateIsCheckedButNotFenced(t *testing.T) {
	r, fs := newRig(t), stalledFS{store.OS(), make(chan error)}
	resume := sync.OnceFunc(func() { close(fs.resume) })
	defer resume()
	r.fs, r.settings.DriveStuckTimeout = fs, 500*time.Millisecond
	r.start()
	r.publish()
	r.register()
	if info := r.info(); info.State != admin.StateStalled {
		t.Errorf("during the stall: %+v", info)
	}
	d := r.all()[0]
	retry := func() {
		r.must(d.do(t.Context(), func() error {
			d.closedAt = time.Time{}
			d.step()
			return nil
		}))
	}
	retry() // the first attempt still hangs
	resume()
	r.await("the drive", func() bool {
		retry()
		return r.info().State == "active" && r.info().MetadataFault == ""
	})
	if r.sent(cluster.OpDriveState) || !r.exists(folder.RefillFile) {
		t.Errorf("commands %v, drive %+v", r.commands, r.info())
	}
}

func TestAnOpenThatFailsLateIsAFailure(t *testing.T) {
	r, fs := newRig(t), stalledFS{store.OS(), make(chan error)}
	defer close(fs.resume)
	r.fs, r.settings.DriveStuckTimeout = fs, 500*time.Millisecond
	r.start()
	d := r.all()[0]
	r.await("the record", func() bool {
		r.must(d.do(t.Context(), func() error {
			d.open()
			return nil
		}))
		if r.exists(folder.FailuresFile) {
			return true
		}
		select { // only an attempt that has timed out can be waiting
		case fs.resume <- syscall.EIO:
		default:
		}
		return false
	})
}

func TestAStallDoesNotRestartARunningInventory(t *testing.T) {
	r := newRig(t)
	r.start()
	d := r.all()[0]
	for range 2 {
		d.checkAfterStall()
		r.publish()
	}
	if n := d.inventories.Load(); n != 1 || d.doubt.Load() == nil {
		t.Errorf("%d inventories have begun; another is planned: %t", n, d.doubt.Load() != nil)
	}
}
