// Package drives opens, fails, closes, adds and replaces a node's drives while the node runs.
//
// Manager gives each data folder one goroutine, which owns the folder's lock, shard store and metadata store, so a drive that
// fails or hangs delays no other. That goroutine opens and closes the stores (drive.go), follows the cluster map and reports
// faults (follow.go), and has damaged metadata recreated (heal.go). A drive returns by itself after a late write (stall.go), and
// after a failed one once it is remounted (failure.go, remount.go). Tasks runs the operator's commands and the inventories
// (tasks.go, reinventory.go, add.go, replace.go). Exported methods are safe for concurrent use.
//
// # Late and failed writes
//
// After a failed fsync, the kernel may mark the lost pages clean, so the drive looks healthy again. A
// node that trusted it after a restart would acknowledge new writes on top of missing data. But a
// controller reset hits many drives at once, and if they could not return, a passing fault would become
// a lasting outage. So the outcome of a write decides:
//
//   - A late write stalls the drive until it ends. A fence would need group 0, which the same stall may
//     stop, and would start a rebuild at once.
//   - A lack of space, open files or memory fences nothing. Neither does a power failure, because the
//     process dies before it sees an error.
//   - A failed write of shards fences the drive until a remount. Its replicas run until they are
//     replaced.
//   - A failed read of metadata fences it too. Its replicas stop until a restart or a remount.
//   - A failed write of metadata also retires its replicas. They never vote again, because the fault or
//     fsck may have removed entries that they had acknowledged. Until a group without a quorum is
//     recovered, the node reads only the committed cluster map from that store, so that status works.
//
// Such a fence names the mount that failed (folder.MountID), and the node lifts it when the drive works
// on another. The operator's fence names none, so only the operator lifts it. A remounted drive takes
// writes before its shards have been read, because that takes hours, during which writes may lack a
// quorum. Every read verifies its checksums anyway.
//
// # Damaged metadata
//
// Setting a corrupt store aside at once would be simpler, but one flipped bit could then discard the
// only copy of all other rows. So the node first marks a damaged replica as retired in group 0. The
// controller removes it from its Raft group if the group works without it, and only then is it deleted.
// The new replica gets a fresh ID. One corrupt file recopies all replicas on its drive, because they
// share a store.
//
// # Old copies of a drive
//
// A drive that was restored from a snapshot lacks shards, and gets an inventory if the node notices
// that. Raft notices missing entries, but only if the leader to which the drive acknowledged them still
// leads. The folder's record of starts exposes a copy from before the node's last run. If the copy was
// taken during that run and the leaders have changed, only reads and the scrub find the missing shards.
package drives

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
	"objstore/shard/store"
)

const (
	watchInterval      = time.Second
	storeCloseTimeout  = 8 * time.Second // for the operations on a drive that hangs
	minIndexCacheBytes = 8 << 20
)

// Metadata is the node's table of Raft hosts; *replicas.Hosts implements it.
type Metadata interface {
	OpenDrive(f folder.Folder, damaged bool, failed func(error)) error
	CloseDrive(id ident.Drive, cause error) error
	Damaged(v *cluster.View, id ident.Drive) []replicas.Damage
	OldestWrite(id ident.Drive) time.Duration
	ReadMap(f folder.Folder) error
	SetFree(id ident.Drive, free, reserve int64) (ballast bool)
}

// Shards is the node's shard store. It starts without drives; a Manager adds them.
type Shards struct {
	*store.Store
	fenced chan struct{}
	drives int // the number of drives for which the caches were sized
}

// OpenShards returns an empty store whose caches are sized for this number of drives.
func OpenShards(clusterID ident.ID, s *config.Settings, drives int) (Shards, error) {
	fenced := make(chan struct{}, 1)
	st, err := store.Open(store.Config{Cluster: clusterID, OnFence: func(ident.Drive, error) { retry.Signal(fenced) },
		BufferedReads: !s.DirectReads,
		Limits: store.Limits{ReadWorkers: s.DriveWorkers, WriteWorkers: (s.DriveWorkers + 1) / 2, FenceAfter: s.DriveStuckTimeout,
			CloseWithin: storeCloseTimeout, IndexCacheBytes: indexCacheBytes(s, drives), OpenFiles: openShardFiles(drives),
			MaxPaused: max(openShardFiles(drives), minPausedWriters)}})
	return Shards{st, fenced, drives}, err
}

// indexCacheBytes returns the block cache size of one drive's shard index.
func indexCacheBytes(s *config.Settings, drives int) int64 {
	return max(s.MetaCacheBytes/int64(drives)/16, minIndexCacheBytes)
}

// Config is what a Manager needs.
type Config struct {
	Cluster           ident.ID
	Self              ident.Node
	StartID           ident.ID
	AllowSharedDevice bool
	Settings          *config.Settings
	Shards            Shards
	Metadata          Metadata
	Source            cluster.Source
	OnOpen            func()            // called after a metadata store has opened; must not block
	Event             func(name string) // counts an event
	Log               *slog.Logger
}

// Manager owns the node's drives.
type Manager struct {
	cfg     Config
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	changed chan struct{} // tells Tasks that a drive may need an inventory

	registered    atomic.Bool              // the view is at least as new as this start
	previousStart atomic.Pointer[ident.ID] // the node's last start according to group 0; nil until it is known
	level         atomic.Uint32            // the lowest format level that a folder may have

	mu struct {
		sync.Mutex
		drives   []*drive
		shared   map[string]any // state files that belong in every folder
		failures folder.Failures
	}
}

// New returns a manager of the entries. Start opens them, and takes over their locks.
func New(cfg Config, entries []folder.Entry) *Manager {
	m := &Manager{cfg: cfg, changed: make(chan struct{}, 1)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.mu.shared, m.mu.failures = map[string]any{}, folder.Failures{}
	m.addFailures(folder.ReadFailures((&folder.Set{Entries: entries}).Members()...))
	for _, e := range entries {
		m.mu.drives = append(m.mu.drives, newDrive(m, e))
	}
	list := []folder.Replacement{}
	for _, e := range entries {
		if e.Added {
			list = append(list, folder.Replacement{Drive: e.Drive, Incarnation: e.Incarnation, Path: e.Dir})
		}
	}
	m.mu.shared[folder.ReplacementsFile] = list
	return m
}

// Start opens all drives in parallel. It waits for them until ctx ends; slower drives join when they are ready. It returns an
// error if a drive needs a newer binary, or if no drive opened for a reason that the operator can fix. A lack of
// space is no such reason: the node serves as a gateway until there is room. Nor is a stall.
func (m *Manager) Start(ctx context.Context) error {
	all := m.all()
	for _, d := range all {
		d.start()
	}
	m.wg.Go(m.watch)
	var fixable []error
	for _, d := range all {
		select {
		case <-d.tried:
		case <-ctx.Done():
		}
		s := d.snapshot()
		err := s.unavailable()
		if oerr.Is(err, oerr.NotImplemented) || oerr.Exhausted(err) {
			return err
		}
		if err != nil && !s.metaOpen && !noSpace(err) && !timedOut(err) {
			fixable = append(fixable, err)
		}
	}
	if len(fixable) == len(all) {
		return errors.Join(fixable...)
	}
	return nil
}

// Close closes all drives.
func (m *Manager) Close() error {
	m.mu.Lock() // swap starts no goroutine after this
	m.cancel()
	m.mu.Unlock()
	m.wg.Wait()
	var errs []error
	for _, d := range m.all() {
		errs = append(errs, d.closeErr)
	}
	return errors.Join(errs...)
}

// Wake makes every drive look at the cluster map and its replicas again.
func (m *Manager) Wake() {
	for _, d := range m.all() {
		retry.Signal(d.wake)
	}
}

// SetPreviousStart passes on the start ID that group 0 had for this node before this start registered.
func (m *Manager) SetPreviousStart(id ident.ID) {
	m.previousStart.CompareAndSwap(nil, &id)
	m.Wake()
}

// SetRegistered says that group 0 knows this start. The view is current enough to act on from then on.
func (m *Manager) SetRegistered() {
	m.registered.Store(true)
	m.Wake()
}

func (m *Manager) all() []*drive {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.mu.drives)
}

// find returns the folder that holds a drive, or should hold it, or nil.
func (m *Manager) find(id ident.Drive) *drive {
	v := m.cfg.Source.View()
	var byPath *drive
	for _, d := range m.all() {
		s := d.snapshot()
		if s.Drive == id && !s.obsolete() {
			return d
		}
		if mapped := v.Drives[id]; s.Drive == 0 && mapped != nil && mapped.State != cluster.DriveRemoved && mapped.Node == m.cfg.Self && mapped.Path == s.Dir {
			byPath = d
		}
	}
	return byPath
}

// watch tracks the free space of all drives and notices the failures of the shard store.
func (m *Manager) watch() {
	ballasts := map[ident.Drive]ballast{}
	stalled := map[ident.Drive]bool{}
	for {
		for _, d := range m.all() {
			if s := d.snapshot(); s.shardsOpen && s.shardErr == nil && m.cfg.Shards.Liftable(s.Drive) != nil {
				retry.Signal(d.wake)
			}
		}
		for _, s := range m.cfg.Shards.Status() {
			stalled[s.Drive] = m.trackStall(s, stalled[s.Drive])
			if s.Capacity == 0 { // the file system did not answer, which does not mean that it is full
				continue
			}
			ballasts[s.Drive] = m.trackSpace(s, ballasts[s.Drive])
		}
		if !retry.Wait(m.ctx, m.cfg.Shards.fenced, cadence.Align(watchInterval)) {
			return
		}
	}
}
