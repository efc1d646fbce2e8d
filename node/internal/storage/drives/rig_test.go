package drives

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
	"objstore/node/internal/viewtest"
	"objstore/shard/store"
)

// rig is a manager with a real shard store and real Raft hosts on drive 1 of node 1. The test plays group 0, and the rig records
// the commands that are sent to it.
type rig struct {
	*Manager
	wire.Caller // the other nodes never answer

	t        *testing.T
	folder   folder.Folder
	settings *config.Settings
	hosts    *replicas.Hosts
	shared   bool     // --allow-shared-device
	fs       store.FS // under the shard store; nil is the operating system's

	mu       sync.Mutex
	view     *cluster.View
	commands []cluster.Command
	onExec   func(*cluster.Command) error // applies a command; mu is held
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, settings: config.Default(), view: cluster.NewState().View(), folder: folder.Folder{Dir: t.TempDir(),
		Identity: cluster.Identity{ClusterID: ident.New(), Node: 1, NodeName: "n1", Drive: 1, Incarnation: 1, DriveUUID: ident.New()}}}
	r.settings.DriveBallastBytes = 1 << 20
	r.settings.DriveSegmentBytes = 16 << 20
	r.settings.DriveReserveBytes = 1 << 20
	r.must(store.Format(nil, r.folder.ClusterID, r.folder.StoreConfig(r.settings)))
	r.must(cluster.WriteIdentity(r.folder.Dir, r.folder.Identity))
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) path(name ...string) string { return filepath.Join(r.folder.Dir, filepath.Join(name...)) }

func (r *rig) exists(name ...string) bool {
	_, err := os.Stat(r.path(name...))
	return err == nil
}

func (r *rig) Send(ident.Node, wire.Method, []byte) bool { return false }

func (r *rig) View() *cluster.View {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.view
}

func (r *rig) Sync(context.Context) (*cluster.View, error) { return r.View(), nil }

func (r *rig) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands = append(r.commands, *cmd)
	if r.onExec != nil {
		return cluster.CommandResult{}, r.onExec(cmd)
	}
	return cluster.CommandResult{}, nil
}

// start opens the drive as a start of the node would, and returns the function that closes it.
func (r *rig) start() (stop func()) {
	r.t.Helper()
	return r.startWith([]folder.Entry{folder.Probe(r.folder.Dir)})
}

func (r *rig) startWith(entries []folder.Entry) (stop func()) {
	r.t.Helper()
	log, ignore := slog.New(slog.DiscardHandler), func(string) {}
	shards, err := OpenShards(r.folder.ClusterID, r.settings, 1)
	r.must(err)
	if r.fs != nil {
		r.must(shards.Close())
		shards.Store, err = store.Open(store.Config{Cluster: r.folder.ClusterID, FS: r.fs, Limits: store.Limits{FenceAfter: r.settings.DriveStuckTimeout}})
		r.must(err)
	}
	hosts := replicas.New(replicas.Config{Self: 1, Settings: r.settings, Drives: 1, OpenFiles: 1024, Caller: r,
		OnView: func(*cluster.View) {}, OnStopped: func() {}, Event: ignore, Log: log})
	m := New(Config{Cluster: r.folder.ClusterID, Self: 1, StartID: ident.New(), Settings: r.settings, Shards: shards, Metadata: hosts,
		Source: r, OnOpen: func() {}, Event: ignore, Log: log, AllowSharedDevice: r.shared}, entries)
	r.Manager, r.hosts = m, hosts
	stop = sync.OnceFunc(func() {
		r.must(m.Close())
		r.must(shards.Close())
		hosts.Release()
	})
	r.t.Cleanup(stop)
	r.must(m.Start(r.t.Context()))
	return stop
}

// publish makes a new cluster map, in which drive 1 is active and group 1 has not been bootstrapped, and lets the drive act on it.
func (r *rig) publish(edits ...func(*cluster.View)) {
	r.t.Helper()
	v := viewtest.New(2, 2)
	v.ClusterID, v.Format = r.folder.ClusterID, format.Newest
	v.Drives[1].UUID, v.Drives[1].Path = r.folder.DriveUUID, r.folder.Dir
	v.Groups[1].Founders = v.Groups[1].Replicas
	for _, edit := range edits {
		edit(v)
	}
	r.mu.Lock()
	r.view = v
	r.mu.Unlock()
	r.step()
}

func driveIs(state cluster.DriveState, incarnation ident.Incarnation) func(*cluster.View) {
	return func(v *cluster.View) { v.Drives[1].State, v.Drives[1].Incarnation = state, incarnation }
}

// step runs one step of the drive and waits for it.
func (r *rig) step() {
	r.t.Helper()
	d := r.all()[0]
	r.must(d.do(r.t.Context(), func() error {
		d.step()
		return nil
	}))
}

func (r *rig) register() {
	r.t.Helper()
	r.SetRegistered()
	r.step()
}

// sent reports whether group 0 has received a command of this kind.
func (r *rig) sent(op cluster.Op) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.commands, func(c cluster.Command) bool { return c.Op == op })
}

// info returns the status of the drive. Its State is "" if the node does not report it.
func (r *rig) info() admin.DriveInfo {
	if drives, _ := r.Status(); len(drives) > 0 {
		return drives[0]
	}
	return admin.DriveInfo{}
}

func (r *rig) await(what string, done func() bool) {
	r.t.Helper()
	if !testwait.Poll(context.Background(), patience.Limit, 20*time.Millisecond, done) {
		r.t.Fatalf("waiting for %s: the drive is %+v", what, r.info())
	}
}
