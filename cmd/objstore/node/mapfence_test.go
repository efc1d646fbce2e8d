package node

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
	"objstore/metadata/router"
)

// fenceRig is an unregistered node with a real store on drive 1. It counts the commands that the node sends to group 0.
type fenceRig struct {
	*node
	wire.Caller // only Call is used

	t         *testing.T
	reports   atomic.Int32
	onCommand func() // optional
}

func newFenceRig(t *testing.T) *fenceRig {
	t.Helper()
	d := drive{t.TempDir(), cluster.Identity{ClusterID: ident.New(), Node: 1, Drive: 1, Incarnation: 1, DriveUUID: ident.New()}}
	r := &fenceRig{t: t, node: &node{cfg: Config{Settings: config.Default(), Log: slog.New(slog.DiscardHandler)}, replicas: &replicas{},
		folders: &folders{drives: []drive{d}, creds: &pki.Credentials{Cluster: d.ClusterID}}, self: 1, fail: make(chan error, 1)}}
	r.cfg.Settings.DriveBallastBytes, r.cfg.Settings.DriveSegmentBytes, r.cfg.Settings.DriveReserveBytes = 1<<20, 16<<20, 1<<20
	r.group0 = router.NewGroup0(router.Group0Deps{Self: 1, Replicas: func(ident.Group) []host.API { return nil }, Caller: r}, viewOf(2, 2))
	r.must(r.startMetrics(t.Context()))
	r.must(formatStore(&r.cfg, r.folders.creds.Cluster, d))
	return r
}

func (r *fenceRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *fenceRig) Call(context.Context, ident.Node, wire.Method, []byte) ([]byte, error) {
	r.reports.Add(1)
	if r.onCommand != nil {
		r.onCommand()
	}
	return nil, oerr.Errorf("test", oerr.Exists, "already applied")
}

func (r *fenceRig) open() {
	r.must(r.startDrives(r.t.Context()))
	r.t.Cleanup(func() { r.must(r.store.Close()) })
}

// follow publishes a new cluster map and applies it to the store.
func (r *fenceRig) follow(state cluster.DriveState, incarnation ident.Incarnation) *cluster.View {
	v := viewOf(2, 2)
	v.Index, v.ClusterID = r.group0.View().Index+1, r.folders.creds.Cluster
	v.Drives[1].UUID = r.folders.drives[0].DriveUUID
	v.Drives[1].State, v.Drives[1].Incarnation = state, incarnation
	r.group0.Publish(v)
	r.followDrives(r.t.Context(), v)
	return v
}

// expect registers the node, waits for its reports and checks the result.
func (r *fenceRig) expect(state string, reports int32) {
	r.t.Helper()
	got := r.ownDrives()[0].State
	r.must(r.store.Close()) // waits for the fence callbacks
	r.registered.Store(true)
	r.wg.Wait()
	if got != state || r.reports.Load() != reports {
		r.t.Errorf("the drive is %s after %d reports to group 0, want %s after %d", got, r.reports.Load(), state, reports)
	}
}

func TestTheStoreFollowsFencesInTheClusterMap(t *testing.T) {
	for name, scenario := range map[string]func(*fenceRig){
		"fenced": func(r *fenceRig) {
			r.open()
			r.follow(cluster.DriveFenced, 1)
			r.expect("fenced", 0)
		},
		"lifted before the node registers": func(r *fenceRig) {
			r.open()
			r.follow(cluster.DriveFenced, 1)
			r.follow(cluster.DriveActive, 1)
			r.expect("active", 0)
		},
		"an old map is applied after the lift": func(r *fenceRig) {
			r.open()
			old := r.follow(cluster.DriveFenced, 1)
			r.follow(cluster.DriveActive, 1)
			r.followDrives(r.t.Context(), old)
			r.expect("active", 0)
		},
		"replaced": func(r *fenceRig) {
			r.open()
			r.follow(cluster.DriveFenced, 1)
			r.follow(cluster.DriveActive, 2)
			r.expect("fenced", 0)
		},
		"removed": func(r *fenceRig) {
			r.open()
			r.follow(cluster.DriveFenced, 1)
			r.follow(cluster.DriveRemoved, 1)
			r.expect("fenced", 0)
		},
		"a metadata failure outlasts a replayed lift": func(r *fenceRig) {
			r.must(writeState(r.folders.drives[0].dir, fencedFile, map[ident.Drive]string{1: "input/output error"}))
			r.open()
			r.follow(cluster.DriveFenced, 1)
			r.follow(cluster.DriveActive, 1)
			r.expect("fenced", 0)
		},
		"a failure is not reported against the replacement": func(r *fenceRig) {
			r.must(os.Truncate(filepath.Join(r.folders.drives[0].dir, "shardstore"), 0))
			r.open()
			r.follow(cluster.DriveActive, 2)
			r.expect("failed", 0)
		},
		"a failed drive is reported again after a lift": func(r *fenceRig) {
			r.must(os.Truncate(filepath.Join(r.folders.drives[0].dir, "shardstore"), 0))
			r.open()
			r.follow(cluster.DriveFenced, 1)
			r.follow(cluster.DriveActive, 1)
			r.follow(cluster.DriveActive, 1)
			r.expect("failed", 2) // once for the failed open, once for the lift
		},
	} {
		t.Run(name, func(t *testing.T) { scenario(newFenceRig(t)) })
	}
}

// After a crash, the first map that a node sees may predate the replacement of its drive.
func TestANodeRefusesAReplacedFolderOnceItHasCaughtUp(t *testing.T) {
	r := newFenceRig(t)
	r.open()
	r.follow(cluster.DriveActive, 1)
	r.onCommand = func() { r.follow(cluster.DriveActive, 2) }
	r.register(t.Context())
	if r.registered.Load() {
		t.Fatal("the node registered with a replaced folder")
	}
	if err := <-r.fail; !oerr.Is(err, oerr.WrongIncarnation) {
		t.Errorf("the node stopped with %v, want a wrong incarnation", err)
	}
}
