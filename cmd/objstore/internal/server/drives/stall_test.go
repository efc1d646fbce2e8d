package drives

import (
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/server/folder"
	"objstore/shard/store"
)

// stalledFS lists no folder until resume is closed.
type stalledFS struct {
	store.FS
	resume chan struct{}
}

func (s stalledFS) ReadDir(path string) ([]string, error) {
	<-s.resume
	return s.FS.ReadDir(path)
}

func TestADriveThatOpensLateIsCheckedButNotFenced(t *testing.T) {
	r, fs := newRig(t), stalledFS{store.OS(), make(chan struct{})}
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
		r.must(d.do(t.Context(), func() error { d.closedAt = time.Time{}; d.step(); return nil }))
	}
	retry() // the first attempt still has the index locked
	resume()
	r.await("the drive", func() bool { retry(); return r.info().State == "active" && r.info().MetadataFault == "" })
	if r.sent(cluster.OpDriveState) || !r.exists(folder.RefillFile) {
		t.Errorf("commands %v, drive %+v", r.commands, r.info())
	}
}
