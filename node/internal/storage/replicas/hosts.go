// Package replicas runs a node's metadata replicas: one Raft host for each drive that the drive manager opens.
//
// Hosts is the table of open hosts (hosts.go), their messages (send.go) and the creation of replicas (create.go). Keeper makes
// the replicas follow the cluster map (keeper.go, balance.go). Changer carries out the controller's membership changes. Mirror
// supplies the cluster map while no local replica can. room.go has the rules for full drives, and changelog.go
// serves the scanner of the change logs. Exported methods are safe for concurrent use.
package replicas

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/internal/base/medianclock"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

const (
	tickInterval   = 100 * time.Millisecond
	minOpenTimeout = 2 * time.Minute // opening replays the log store's memtables
)

// Config is what Hosts needs.
type Config struct {
	Self      ident.Node
	Settings  *config.Settings
	Drives    int // the number of drives that share the caches
	OpenFiles int // the process's limit
	Caller    wire.Caller
	OnView    func(*cluster.View) // receives each view that a local replica of group 0 applies; must not block
	OnStopped func()              // called when a replica stops; must not block
	Event     func(name string)   // counts an event
	Log       *slog.Logger

	// These two may be nil, and must not block.
	OnLeader     func()                               // a replica has gained or lost leadership
	OnLogChanged func(g ident.Group, bucket ident.ID) // a change of a bucket's change log has become visible
}

// Hosts is the node's open Raft hosts.
type Hosts struct {
	cfg     Config
	limits  host.Limits
	caches  caches
	clock   *medianclock.Clock
	table   atomic.Pointer[table]
	tableMu sync.Mutex    // serializes changes of table and sharing
	sharing []ident.Drive // the drives that use caches, at most cfg.Drives
	late    sync.Map      // by drive UUID, the result (a chan error) of an open that timed out
	rooms   sync.Map      // *metadataRoom by ident.Drive

	hashChecks atomic.Bool // the cluster has reached format.Serving
	codeChecks atomic.Bool // the cluster has reached format.ErrorCodes
	copyMarks  atomic.Bool // the cluster has reached format.CopyMarks
	aligned    atomic.Bool // a host was opened with AlignTicks
}

// table is an immutable list of the open hosts, by drive number, in the three forms that callers need.
type table struct {
	drives []*driveHost
	hosts  []*host.Host
	apis   []host.API
}

// driveHost is the host of one drive.
type driveHost struct {
	*host.Host
	folder   folder.Folder
	damaged  bool
	creating chan struct{}                          // holds a token while a replica is created
	created  atomic.Pointer[map[ident.Group]uint64] // the content of folder.ReplicasFile; readers never wait for the drive
}

// New returns an empty table.
func New(cfg Config) *Hosts {
	h := &Hosts{cfg: cfg, limits: hostLimits(cfg.Settings, cfg.Drives, cfg.OpenFiles)}
	h.caches = caches{host.NewCache(h.limits, cfg.Drives), host.NewFileCache(h.limits, cfg.Drives)}
	h.clock = medianclock.New(cfg.Self, medianclock.System)
	h.table.Store(&table{})
	return h
}

// Clock returns the cluster's time, with which the hosts stamp their entries.
func (h *Hosts) Clock() *medianclock.Clock { return h.clock }

// Release frees the shared caches. Call it after the last CloseDrive.
func (h *Hosts) Release() { h.caches.release() }

// OpenDrive opens the metadata store in f and starts its replicas. failed is called once if the store fails later, and must not
// block. The error is oerr.Corrupt if the store is damaged. A store that is known to be damaged accepts no new replicas.
func (h *Hosts) OpenDrive(f folder.Folder, damaged bool, failed func(error)) error {
	if err := h.lateOpen(f); err != nil {
		return err
	}
	type result struct {
		host *driveHost
		err  error
	}
	opened := make(chan result, 1)
	go func() {
		d, err := h.open(f, damaged, failed)
		opened <- result{d, err}
	}()
	limit := max(h.cfg.Settings.DriveStuckTimeout, minOpenTimeout)
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case r := <-opened:
		if r.err == nil {
			h.update(func(all []*driveHost) []*driveHost { return append(all, r.host) })
		}
		return r.err
	case <-timer.C:
	}
	err := oerr.Errorf("replicas.open", oerr.Unavailable, "the store did not open within %s: %w", limit, os.ErrDeadlineExceeded)
	ended := make(chan error, 1)
	h.late.Store(f.DriveUUID, ended)
	go func() {
		late := <-opened
		if late.err == nil {
			late.host.Abort(err)
			_ = late.host.Close() // the timeout has been reported
		}
		ended <- late.err
	}()
	return err
}

func (h *Hosts) open(f folder.Folder, damaged bool, failed func(error)) (*driveHost, error) {
	d := &driveHost{folder: f, damaged: damaged, creating: make(chan struct{}, 1)}
	var created map[ident.Group]uint64
	if err := folder.ReadState(f.Dir, folder.ReplicasFile, &created); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	d.created.Store(&created)
	s := h.cfg.Settings
	hashTicks := int(s.MetaHashInterval / tickInterval)
	if hashTicks == 0 {
		hashTicks = -1
	}
	zero := newConfigMachine(func(v *cluster.View) {
		if v.Format >= format.Serving {
			h.hashChecks.Store(true)
		}
		if v.Format >= format.ErrorCodes {
			h.codeChecks.Store(true)
		}
		if v.Format >= format.CopyMarks {
			h.copyMarks.Store(true)
		}
		h.cfg.OnView(v)
	})
	machine := newMetadataMachine(h.cfg.OnLogChanged)
	limits, shared := h.memoryFor(f.Drive)
	limits = fitToDrive(limits, s, driveSize(f.Dir), ballastSize(f.Dir))
	var err error
	d.Host, err = host.Open(host.Config{
		Dir: filepath.Join(f.Dir, folder.MetaDir), Node: h.cfg.Self, TickInterval: tickInterval, HashTicks: hashTicks,
		AlignTicks:    !h.aligned.Swap(true),
		LeaderLease:   s.MetaLeaderLease,
		HashChecks:    h.hashChecks.Load,
		CopyMarks:     h.copyMarks.Load,
		LowSpace:      h.room(f.Drive).low.Load,
		ElectionTicks: max(int(s.MetaElectionTimeout/tickInterval), 6),
		StateMachines: func(g ident.Group) host.StateMachine {
			if g == 0 {
				return zero
			}
			return machine
		},
		Sender: sender{h}, Full: h.room(f.Drive).full, Admit: admit, Fatal: failed, Limits: limits,
		Cache: shared.blocks, FileCache: shared.tables, Rehearse: machine.Rehearse, Clock: h.clock,
		OnEvent: func(e host.Event) { h.logEvent(f.Drive, e) },

		CodeChecks: h.codeChecks.Load, IgnoreTextChecks: f.Format >= format.ErrorCodes,
	})
	if err != nil {
		return nil, err
	}
	if err := zero.start(d.Host); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// CloseDrive stops a drive's replicas. With a cause, the drive has failed and nothing more is written to it.
func (h *Hosts) CloseDrive(id ident.Drive, cause error) error {
	d := h.drive(id)
	if d == nil {
		return nil
	}
	h.update(func(all []*driveHost) []*driveHost {
		return slices.DeleteFunc(all, func(o *driveHost) bool { return o == d })
	})
	if cause != nil {
		d.Abort(cause)
	}
	return d.Close()
}

// Erase deletes the closed metadata store in f. Call it only when no group lists a replica on the drive.
func Erase(f folder.Folder) error {
	// The rename is atomic, so a crash cannot leave a log without its state.
	meta := filepath.Join(f.Dir, folder.MetaDir)
	erased := meta + ".erased"
	if err := os.RemoveAll(erased); err != nil {
		return err
	}
	if err := os.Rename(meta, erased); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := folder.ReadState(f.Dir, folder.ReplicasFile, new(map[ident.Group]uint64)); oerr.IsCorrupt(err) {
		if err := folder.RemoveState(f.Dir, folder.ReplicasFile); err != nil {
			return err
		}
	}
	return os.RemoveAll(erased)
}

func (h *Hosts) update(change func([]*driveHost) []*driveHost) {
	h.tableMu.Lock()
	defer h.tableMu.Unlock()
	next := &table{drives: change(slices.Clone(h.table.Load().drives))}
	slices.SortFunc(next.drives, func(a, b *driveHost) int { return int(a.folder.Drive) - int(b.folder.Drive) })
	for _, d := range next.drives {
		next.hosts, next.apis = append(next.hosts, d.Host), append(next.apis, d.Host)
	}
	h.table.Store(next)
}

func (h *Hosts) drives() []*driveHost { return h.table.Load().drives }

func (h *Hosts) drive(id ident.Drive) *driveHost {
	for _, d := range h.drives() {
		if d.folder.Drive == id {
			return d
		}
	}
	return nil
}

// Of implements router.Replicas. It returns every host, because a host without a replica of the group says so at once.
func (h *Hosts) Of(ident.Group) []host.API { return h.table.Load().apis }

// Status returns the status of every replica on the node.
func (h *Hosts) Status() []host.GroupStatus {
	var all []host.GroupStatus
	for _, d := range h.drives() {
		all = append(all, d.Status()...)
	}
	return all
}

// find returns the first replica that matches, and its host.
func (h *Hosts) find(match func(*host.GroupStatus) bool) (*driveHost, host.GroupStatus) {
	for _, d := range h.drives() {
		for _, s := range d.Status() {
			if match(&s) {
				return d, s
			}
		}
	}
	return nil, host.GroupStatus{}
}

func leading(s *host.GroupStatus) bool { return s.Leader == s.Replica && s.Stopped == "" }

// LeadsConfig reports whether this node leads group 0.
func (h *Hosts) LeadsConfig() bool {
	d, _ := h.find(func(s *host.GroupStatus) bool { return s.Group == 0 && leading(s) })
	return d != nil
}

// Leads lists the metadata groups that this node leads, without group 0.
func (h *Hosts) Leads() []ident.Group {
	var groups []ident.Group
	for _, l := range h.Leaders() {
		groups = append(groups, l.Group)
	}
	return groups
}

// GroupStats returns the metrics of each group that has a replica on the node.
func (h *Hosts) GroupStats() []metrics.GroupStats { return groupStats(h.Status()) }

// groupStats merges the replicas of each group. Several drives can have one, and a series must not appear twice.
func groupStats(replicas []host.GroupStatus) []metrics.GroupStats {
	var out []metrics.GroupStats
	index := map[ident.Group]int{}
	for _, s := range replicas {
		if _, seen := index[s.Group]; !seen {
			index[s.Group], out = len(out), append(out, metrics.GroupStats{Group: uint32(s.Group)})
		}
		g := &out[index[s.Group]]
		g.Leader, g.Known = g.Leader || s.Leader == s.Replica, g.Known || s.Leader != 0
		g.Applied, g.Commit = max(g.Applied, s.Applied), max(g.Commit, s.Commit)
		g.Stopped = g.Stopped || (s.Stopped != "" && s.Cause != host.StopRemoved)
		g.HashChecks += s.HashChecks
		if s.Stopped == "" {
			g.MissedHashChecks = max(g.MissedHashChecks, s.MissedHashChecks)
		}
	}
	return out
}

// HostStats returns the metrics of each host.
func (h *Hosts) HostStats() []metrics.HostStats {
	var out []metrics.HostStats
	for _, d := range h.drives() {
		m := d.Metrics()
		out = append(out, metrics.HostStats{Drive: uint32(d.folder.Drive), Proposals: m.Proposals, Entries: m.Applied, EntryBytes: m.LogBytes,
			Syncs: m.Syncs, SyncSeconds: m.SyncTime.Seconds(), Elections: m.Elections, SnapshotsSent: m.SnapshotsOut,
			SnapshotsReceived: m.SnapshotsIn, Rejected: m.Rejected, ReadRounds: m.ReadRounds, LeasedReads: m.LeasedReads})
	}
	return out
}

// logEvent counts every event and logs those that an operator may need.
func (h *Hosts) logEvent(d ident.Drive, e host.Event) {
	h.cfg.Event("raft_" + e.Kind.String())
	if h.cfg.OnLeader != nil && (e.Kind == host.EventLeader || e.Kind == host.EventLeaderLost) {
		h.cfg.OnLeader()
	}
	log := h.cfg.Log
	switch e.Kind {
	case host.EventStopped:
		h.cfg.OnStopped()
		if e.Text == host.Removed || e.Text == "destroyed" {
			log.Info("a metadata replica has left its group", "drive", d, "group", e.Group)
			return
		}
		log.Error("a metadata replica was stopped", "drive", d, "group", e.Group, "why", e.Text)
	case host.EventSnapshotFailed, host.EventClock, host.EventHung, host.EventHashDisagreement:
		log.Warn("raft", "event", e.Kind.String(), "drive", d, "group", e.Group, "detail", e.Text)
	case host.EventLeader, host.EventLeaderLost, host.EventSnapshotSent, host.EventSnapshotReceived:
		log.Debug("raft", "event", e.Kind.String(), "drive", d, "group", e.Group, "term", e.Term)
	default:
	}
}

// configMachine is group 0's state machine on one host.
type configMachine struct {
	*cluster.Machine
	host atomic.Pointer[host.Host] // nil until the host is open
}

func newConfigMachine(onView func(*cluster.View)) *configMachine {
	m := &configMachine{}
	m.Machine = cluster.NewMachine(cluster.MachineConfig{OnView: onView, Read: func(f func(host.Reader) error) error {
		if h := m.host.Load(); h != nil {
			return h.View(0, f)
		}
		return oerr.Errorf("replicas.group0", oerr.Unavailable, "the host is opening") // start reads the rows afterwards
	}})
	return m
}

// start publishes the view that the host had applied before it was opened.
func (m *configMachine) start(h *host.Host) error {
	m.host.Store(h)
	for _, s := range h.Status() {
		if s.Group != 0 || s.Stopped != "" {
			continue
		}
		err := h.View(0, func(r host.Reader) error {
			_, err := m.Load(r)
			return err
		})
		if oerr.Is(err, oerr.Unavailable) { // the replica has stopped in the meantime
			return nil
		}
		if err != nil {
			return fmt.Errorf("group 0 cannot be read: %w", err)
		}
		m.Applied(0, s.Applied)
	}
	return nil
}
