package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	snapshotChunkTimeout = 30 * time.Second // one chunk to be taken, the last one to be installed
	replicaTimeout       = 10 * time.Second // one replica to be made
)

// replicas are the Raft hosts of this node, one for each drive.
type replicas struct {
	// opened are the hosts in the order of the drives. A host works while the next one is still being opened, and
	// delivers to those there are.
	opened atomic.Pointer[[]*host.Host]
	byID   map[ident.Drive]*host.Host
	apis   []host.API
	dirs   map[ident.Drive]string
	inc    map[ident.Drive]ident.Incarnation
	mu     sync.Mutex                        // making replicas
	made   map[ident.Drive]map[string]uint64 // replicas.json of each drive
	rooms  map[ident.Drive]*metadataRoom
}

func newReplicas() *replicas {
	return &replicas{byID: map[ident.Drive]*host.Host{}, dirs: map[ident.Drive]string{}, inc: map[ident.Drive]ident.Incarnation{}, made: map[ident.Drive]map[string]uint64{},
		rooms: map[ident.Drive]*metadataRoom{}}
}

// hosts returns the hosts that are open.
func (r *replicas) hosts() []*host.Host {
	if p := r.opened.Load(); p != nil {
		return *p
	}
	return nil
}

// open opens the hosts.
func (r *replicas) open(n *node) error {
	meta := metadata.NewMachine()
	s := n.cfg.Settings
	files, err := maxFiles()
	if err != nil {
		return err
	}
	limits := hostLimits(s, len(n.folders.drives), files)
	cache := host.NewCache(limits, len(n.folders.drives))
	defer cache.Unref()
	tick := 100 * time.Millisecond
	hash := int(s.MetaHashInterval / tick)
	if hash == 0 {
		hash = -1
	}
	for _, d := range n.folders.drives {
		zero, room := n.newZeroMachine(), &metadataRoom{}
		room.takes.Store(int32(metadata.GrowsBody))
		r.rooms[d.Drive] = room
		made := map[string]uint64{}
		if err := readState(d.dir, replicasFile, &made); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		h, err := host.Open(host.Config{
			Dir: filepath.Join(d.dir, metaDir), Node: n.self, TickInterval: tick, HashTicks: hash,
			ElectionTicks: max(int(s.MetaElectionTimeout/tick), 6),
			StateMachines: func(g ident.Group) host.StateMachine {
				if g == 0 {
					return zero
				}
				return meta
			},
			Sender:  n,
			Full:    room.full,
			Admit:   room.admit,
			OnEvent: func(e host.Event) { n.raftEvent(d.Drive, e) },
			Fatal:   func(err error) { n.metadataFailed(d, err) },
			Cache:   cache,
			Limits:  limits,
		})
		if err != nil {
			return fmt.Errorf("drive %d at %s: cannot open its metadata (if the drive is damaged, start without this folder): %w", d.Drive, d.dir, err)
		}
		all := append(slices.Clone(r.hosts()), h)
		r.opened.Store(&all)
		if err := zero.start(h); err != nil {
			return fmt.Errorf("drive %d at %s: group 0 cannot be read (if the drive is damaged, start without this folder): %w", d.Drive, d.dir, err)
		}
		r.apis = append(r.apis, h)
		r.byID[d.Drive], r.dirs[d.Drive], r.inc[d.Drive], r.made[d.Drive] = h, d.dir, d.Incarnation, made
	}
	return nil
}

func (r *replicas) close() error {
	gone := map[*host.Host]bool{} // it would try for ever to write its tables; it ends with the process
	for id, h := range r.byID {
		gone[h] = r.rooms[id].gone.Load()
	}
	var errs []error
	for _, h := range r.hosts() {
		if !gone[h] {
			errs = append(errs, h.Close())
		}
	}
	return errors.Join(errs...)
}

// leadsZero says whether a replica here leads group 0.
func (r *replicas) leadsZero() bool {
	for _, s := range r.status() {
		if s.Group == 0 && s.Leader == s.Replica && s.Stopped == "" {
			return true
		}
	}
	return false
}

// of implements router.Replicas: every host is asked, who has no replica says so at once.
func (r *replicas) of(ident.Group) []host.API { return r.apis }

func (r *replicas) status() []host.GroupStatus {
	var out []host.GroupStatus
	for _, h := range r.hosts() {
		out = append(out, h.Status()...)
	}
	return out
}

// leads lists the metadata groups led by a replica here.
func (r *replicas) leads(self ident.Node) []ident.Group {
	var out []ident.Group
	for _, s := range r.status() {
		if s.Group != 0 && s.LeaderOn == self && s.Leader == s.Replica && s.Stopped == "" {
			out = append(out, s.Group)
		}
	}
	return out
}

// ensure makes the replica that the map gives this drive, unless it is there. A founder begins the group's log with its
// first members, any other replica starts empty. What was made once is never made again: a replica whose state is gone
// must not come back under the id it has voted with.
func (r *replicas) ensure(ctx context.Context, g ident.Group, id uint64, d ident.Drive, founders []cluster.Replica) error {
	h := r.byID[d]
	if h == nil {
		return nil
	}
	if id != host.ReplicaID(d, r.inc[d]) { // of a folder that the drive was replaced by, or that it replaced
		return oerr.Errorf("node.replica", oerr.WrongIncarnation, "replica %#x of group %d: drive %d is at incarnation %d here", id, g, d, r.inc[d])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range h.Status() {
		if s.Group == g && s.Replica == id {
			return r.remember(d, g, id)
		}
	}
	if r.made[d][fmt.Sprint(g)] >= id {
		return oerr.Errorf("node.replica", oerr.DriveFenced, "drive %d at %s has lost its replica %#x of group %d: replace the drive (objstore admin drive replace --help)", d, r.dirs[d], id, g)
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	var members []host.Member
	founder := false
	for _, f := range founders {
		members = append(members, host.Member{Replica: f.ID, Node: f.Node, Learner: f.Learner})
		founder = founder || f.ID == id
	}
	var err error
	if founder {
		err = h.Bootstrap(ctx, g, id, members)
	} else {
		err = h.CreateReplica(ctx, g, id)
	}
	if err != nil {
		return err
	}
	if founder && founders[0].ID == id {
		_ = h.Campaign(ctx, g) // only spreads the first leaders
	}
	return r.remember(d, g, id)
}

// drop destroys replicas that have left their groups, once group 0 says so too. They would stay on the drive for ever. leader
// returns a group's status at its leader.
func (r *replicas) drop(ctx context.Context, v *cluster.View, leader func(context.Context, ident.Group) (host.GroupStatus, error)) error {
	var errs []error
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	for _, h := range r.hosts() {
		for _, s := range h.Status() {
			if left(v, &s, func() (host.GroupStatus, error) { return leader(ctx, s.Group) }) {
				errs = append(errs, h.DestroyReplica(ctx, s.Group, s.Replica))
			}
		}
	}
	return errors.Join(errs...)
}

// left says whether a replica was removed from its group. One that has applied nothing is about to be added. One that was away or
// stopped when it was removed does not know, and nobody sends it anything any more: its group's leader does, if it is as far as the
// replica, and has so applied that it was added.
func left(v *cluster.View, s *host.GroupStatus, leader func() (host.GroupStatus, error)) bool {
	g := v.Groups[s.Group]
	if s.Applied == 0 || len(s.Members) == 0 || g == nil || slices.ContainsFunc(g.Replicas, func(m cluster.Replica) bool { return m.ID == s.Replica }) {
		return false
	}
	if !member(s, s.Replica) {
		return true
	}
	at, err := leader()
	return err == nil && at.Leader == at.Replica && at.Applied >= s.Applied && len(at.Members) > 0 && !member(&at, s.Replica)
}

func member(s *host.GroupStatus, id uint64) bool {
	return slices.ContainsFunc(s.Members, func(m host.Member) bool { return m.Replica == id })
}

// lost says whether a drive had a replica of a group before. Call it where there is none now.
func (r *replicas) lost(g ident.Group, d drive) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.made[d.Drive][fmt.Sprint(g)] >= host.ReplicaID(d.Drive, d.Incarnation)
}

func (r *replicas) remember(d ident.Drive, g ident.Group, id uint64) error {
	if r.made[d][fmt.Sprint(g)] == id {
		return nil
	}
	r.made[d][fmt.Sprint(g)] = id
	return writeState(r.dirs[d], replicasFile, r.made[d])
}

// has says whether any host of this node has a replica of g.
func (r *replicas) has(g ident.Group) bool {
	for _, s := range r.status() {
		if s.Group == g {
			return true
		}
	}
	return false
}

// zeroMachine is group 0's state machine over one host's replica. A node may have several replicas of it, which are not
// equally far; what any of them shows first is the node's view.
type zeroMachine struct {
	*cluster.Machine
	host atomic.Pointer[host.Host] // nil until it is open
}

func (n *node) newZeroMachine() *zeroMachine {
	m := &zeroMachine{}
	m.Machine = cluster.NewMachine(cluster.MachineConfig{
		OnView: func(v *cluster.View) {
			n.showing.Lock()
			defer n.showing.Unlock()
			if n.group0.Publish(v) {
				n.viewChanged(v)
			}
		},
		Read: func(f func(host.Reader) error) error {
			if h := m.host.Load(); h != nil {
				return h.View(0, f)
			}
			return oerr.Errorf("node.group0", oerr.Unavailable, "the node is starting") // read by start
		},
	})
	return m
}

// start shows what the host has applied before it was opened.
func (m *zeroMachine) start(h *host.Host) error {
	m.host.Store(h)
	for _, s := range h.Status() {
		if s.Group != 0 {
			continue
		}
		if err := h.View(0, func(r host.Reader) error { _, err := m.Load(r); return err }); err != nil {
			return err
		}
		m.Applied(0, s.Applied)
	}
	return nil
}

// SendRaft implements host.Sender.
func (n *node) SendRaft(to ident.Node, batch []byte) bool {
	if to == n.self {
		n.deliver(batch)
		return true
	}
	return n.client.Send(to, wire.MethodRaft, batch)
}

// deliver routes a batch of Raft messages to the hosts of their replicas.
func (n *node) deliver(batch []byte) {
	_ = host.Deliver(n.replicas.hosts(), batch) // a full queue is lost messages, which Raft lives with; bad batches are counted there
}

func (n *node) handleRaft(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	n.deliver(req)
	return nil, nil
}

// SendSnapshot implements host.Sender.
func (n *node) SendSnapshot(ctx context.Context, to ident.Node, chunks func() ([]byte, error)) error {
	for {
		chunk, err := chunks()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		cctx, cancel := context.WithTimeout(ctx, snapshotChunkTimeout)
		if to == n.self {
			_, err = n.handleSnapshot(cctx, wire.Peer{Node: n.self, Role: wire.RoleNode}, chunk)
		} else {
			_, err = n.client.Call(cctx, to, wire.MethodSnapshot, chunk)
		}
		cancel()
		if err != nil {
			return err
		}
	}
}

func (n *node) handleSnapshot(ctx context.Context, _ wire.Peer, chunk []byte) ([]byte, error) {
	g, to, err := host.SnapshotTarget(chunk)
	if err != nil {
		return nil, err
	}
	for _, h := range n.replicas.hosts() {
		for _, s := range h.Status() {
			if s.Group == g && s.Replica == to {
				return nil, h.HandleSnapshot(ctx, chunk)
			}
		}
	}
	return nil, oerr.Errorf("node.snapshot", oerr.Unavailable, "no replica %#x of group %d here", to, g)
}
