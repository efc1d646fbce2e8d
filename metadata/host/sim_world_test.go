package host

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// The simulation runs cores and stores of several nodes in one goroutine: network, clock, disk completions and crashes
// are choices of a seeded generator. A world is a set of nodes with a few groups; it lives through several schedules. A
// schedule is a run of random events, then everything is healed and the invariants are checked. What the groups are used
// for is a SimLoad: registers here (sim_test.go), the real state machines in package host_test (objectsim_test.go).

type simNode struct {
	leaseOff bool // This takes effect at the next start.

	w       *world
	id      ident.Node
	fs      *vfs.MemFS
	up      bool
	stores  *stores
	core    *core
	applier *applier
	recv    *receiver
	metrics metrics

	appends  []*appendTask
	applies  []*applyTask
	written  []*appendTask // on the store, the core not told yet
	orders   []snapshotOrder
	promises map[ident.Group]*promises
	// A crash between two steps of a snapshot's install.
	crashAfterInstall bool
	restored          bool // from an old copy in this schedule, so it may have broken its promises
}

// promises is what a replica told others for good, over all crashes.
type promises struct {
	durable hardState         // newest that was synced
	votes   map[uint64]uint64 // term → candidate
	term    uint64
	acked   entryID // term of the leader, newest index acknowledged to it
}

type simMsg struct {
	from  *simNode
	to    ident.Node
	batch []byte
}

// simOp is a proposal or a read without an outcome yet.
type simOp struct {
	w    *waiter
	node *simNode
	g    ident.Group
	read bool
	f    func(Applied, error)
}

// SimLoad is what a simulated cluster is used for. It is called by the world's one goroutine.
type SimLoad interface {
	// Machine makes a node's state machine of a group, at the start and after each crash.
	Machine(n ident.Node, g ident.Group) StateMachine
	// Applied is told of each entry of a group, in order, once: what a second replica does is compared with the first.
	Applied(g ident.Group, index uint64, data, result []byte)
	// Client does what clients do, from the isolated node when there is one.
	Client(isolated ident.Node)
	// Crashed is told that a node has lost its memory, and is back.
	Crashed(n ident.Node)
	// Idle works on what is under way while everything is being healed; true when nothing is left.
	Idle() bool
	// Check looks at the healed world. l leads every group.
	Check() error
}

type world struct {
	seed   uint64
	rng    *rand.Rand
	load   SimLoad
	limits Limits
	events int // at least in a schedule; up to three times as many
	groups []ident.Group
	nodes  []*simNode
	net    []simMsg
	cut    map[[2]ident.Node]bool
	ops    []*simOp
	stats  SimStats
	trace  func(string, ...any)

	faults       bool   // those of sim_fault_test.go happen
	fixedMembers bool   // one of them is under way
	twins        *twins // nil unless a node has two processes
	without      guard  // left out in this run

	// These are for the raise to format.ErrorCodes.
	CodeChecks    func(ident.Node) bool // a node's Config.CodeChecks; may be nil
	FoldersRaised bool                  // Config.IgnoreTextChecks, from each node's next start on
	Reworded      bool                  // the error texts in the replicas' rows may differ

	ticks   int64
	elapsed time.Duration             // true time, for the lease clocks
	visible map[ident.Group]uint64    // newest index that a leader has applied
	stepsMS int64                     // the sum of the wall clocks' steps
	applied map[groupIndex]uint64     // → hash of the command and its result
	seen    map[ident.Group]uint64    // newest index that the load was told of
	leaders map[groupIndex]ident.Node // by term
	err     error
}

// groupIndex is an index, or a term, of a group.
type groupIndex struct {
	g ident.Group
	n uint64
}

func (w *world) failf(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

func newWorld(seed uint64) *world {
	return &world{
		seed: seed, rng: rand.New(rand.NewPCG(seed, 77)), cut: map[[2]ident.Node]bool{}, limits: simLimits(), events: 30,
		applied: map[groupIndex]uint64{}, seen: map[ident.Group]uint64{}, leaders: map[groupIndex]ident.Node{},
		visible: map[ident.Group]uint64{},
	}
}

// simLimits are so small that logs are cut and snapshots sent all the time.
func simLimits() Limits {
	return Limits{
		LogMemTable: 64 << 10, StateMemTable: 64 << 10, EntryCache: 2 << 10, BlockCache: 64 << 10, MaxSizePerMsg: 256,
		MaxInflightMsgs: 4, MaxInflightBytes: 1 << 10, MaxCommittedBatch: 512, MaxUncommitted: 16 << 10, LogKeepEntries: 4, LogKeepBytes: 1 << 10,
		SnapshotChunk: 1 << 10, QueueBytes: 1 << 20, HashRangeBytes: 1 << 10,
	}
}

// tickMS is what the simulated clock moves with each tick, clockSkew how far apart those of two neighbours are, both in
// milliseconds.
const (
	tickMS    = 10
	clockSkew = 300
)

func (w *world) nowMS(x *simNode) int64 {
	return w.stepsMS + w.ticks*tickMS + int64(x.id%8)*clockSkew
}

func (w *world) tick(nodes ...*simNode) {
	w.ticks++
	w.elapsed += tickMS * time.Millisecond
	for _, x := range nodes {
		x.core.monotonicMS = w.ticks * tickMS
		x.keepAssumptions()
		x.core.tick(w.nowMS(x))
	}
}

// addNodes opens n empty nodes.
func (w *world) addNodes(n int) error {
	for i := range n {
		x := &simNode{w: w, id: ident.Node(i + 1), fs: vfs.NewCrashableMem(), promises: map[ident.Group]*promises{}}
		w.nodes = append(w.nodes, x)
		if err := x.open(); err != nil {
			return err
		}
	}
	return nil
}

// found makes the replicas of a group on all nodes: members begin with it, the others are empty.
func (w *world) found(g ident.Group, members []Member) error {
	w.groups = append(w.groups, g)
	for _, x := range w.nodes {
		var meta *appliedMeta
		for _, m := range members {
			if m.Node == x.id {
				meta = &appliedMeta{entryID: entryID{bootstrapIndex, bootstrapTerm}, members: members}
			}
		}
		if err := x.create(g, replicaOf(x.id), meta); err != nil {
			return fmt.Errorf("node %d: group %d: %w", x.id, g, err)
		}
	}
	return nil
}

// create makes a new replica, which needs no start check.
func (x *simNode) create(g ident.Group, id uint64, meta *appliedMeta) error {
	if err := x.stores.create(g, id, meta); err != nil {
		return err
	}
	if err := x.startGroup(g, identity{replica: id}); err != nil {
		return err
	}
	x.replica(g).check = startCheck{}
	x.replica(g).lease = leaderLease{}
	return nil
}

func (w *world) close() {
	for _, x := range w.nodes {
		if x.up {
			x.abandon()
		}
	}
}

func replicaOf(n ident.Node) uint64 { return uint64(n)<<32 | 1 }
func nodeOf(r uint64) ident.Node    { return ident.Node(r >> 32) }

func (x *simNode) open() error {
	cfg := &Config{
		Dir: "/d", FS: x.fs, Node: x.id, ElectionTicks: 6, HeartbeatTick: 1, HashTicks: -1, Sender: nopSender{}, Seed: x.w.rng.Uint64() | 1,
		StateMachines: func(g ident.Group) StateMachine { return &watched{x.w.load.Machine(x.id, g), x.w} },
		Limits:        x.w.limits,
		TickInterval:  x.w.promiseInterval(),
		LeaderLease:   !x.leaseOff,
		leaseClock:    x.leaseClock,

		CodeChecks:       func() bool { return x.w.CodeChecks != nil && x.w.CodeChecks(x.id) },
		IgnoreTextChecks: x.w.FoldersRaised,
	}
	cfg.setDefaults()
	cfg.OnEvent = func(e Event) {
		switch e.Kind {
		case EventLeader:
			x.w.stats.Leaders++
			at := groupIndex{e.Group, e.Term}
			if other, ok := x.w.leaders[at]; ok {
				x.w.failf("invariant 11: nodes %d and %d both lead group %d in term %d", other, x.id, e.Group, e.Term)
			}
			x.w.leaders[at] = x.id
			x.w.checkLeases(x, e.Group)
		case EventStopped:
			x.stopped(e.Group, e.Text)
		case EventHashDisagreement:
			if x.w.CodeChecks != nil { // no such world has wrong rows
				x.w.failf("invariant 9: group %d: %s", e.Group, e.Text)
			}
		}
		if x.w.trace != nil {
			x.w.trace("node %d: %s group %d term %d index %d %s", x.id, e.Kind, e.Group, e.Term, e.Index, e.Text)
		}
	}
	var err error
	x.stores, err = openStores(cfg, storeHooks{})
	if err != nil {
		return err
	}
	x.core = newCore(cfg, &x.metrics)
	x.applier = &applier{state: x.stores.state, metrics: &x.metrics, hash: func(j *hashJob) {
		res, err := j.run(nil)
		if err != nil {
			x.w.failf("hash: %v", err)
		}
		x.core.hashComputed(j.r, res)
	}}
	x.applier.prefetch = x.w.prefetcher(x.id)
	x.recv = &receiver{fs: x.fs, dir: x.stores.stageDir, state: x.stores.state, now: func() int64 { return x.w.nowMS(x) },
		marks: func() bool { return true }}
	x.up = true
	return nil
}

// start brings the replicas to life from the stores, and checks what may not regress.
func (x *simNode) start() error {
	ids, err := x.stores.groups()
	if err != nil {
		return err
	}
	if len(ids) != len(x.w.groups) {
		return fmt.Errorf("node %d: %d identity rows, expected %d", x.id, len(ids), len(x.w.groups))
	}
	for _, g := range x.w.groups {
		if err := x.startGroup(g, ids[g]); err != nil {
			return fmt.Errorf("node %d: group %d: %w", x.id, g, err)
		}
	}
	return nil
}

func (x *simNode) startGroup(g ident.Group, id identity) error {
	if nodeOf(id.replica) != x.id || id.destroyed {
		return fmt.Errorf("identity row is %+v", id)
	}
	meta, err := x.stores.state.meta(g)
	if err != nil {
		return err
	}
	log, err := x.stores.log.load(g, meta.index)
	if err != nil {
		return err
	}
	p := x.promised(g)
	if x.restored {
		p = &promises{durable: p.durable}
	}
	if d := p.durable; log.hs.term < d.term || (log.hs.term == d.term && d.vote != 0 && log.hs.vote != d.vote) || log.hs.commit < d.commit {
		return fmt.Errorf("invariant 11: hard state went back from %+v to %+v", d, log.hs)
	}
	if log.hs.term < p.term {
		return fmt.Errorf("invariant 11: answered in term %d, came back in term %d", p.term, log.hs.term)
	}
	if a := p.acked; log.hs.term == a.term && max(log.last.index, meta.index) < a.index {
		return fmt.Errorf("invariant 11: acknowledged entry %d in term %d, came back with %d", a.index, a.term, log.last.index)
	}
	r, err := x.core.restart(x.stores, g, id)
	if err != nil {
		return err
	}
	if r.applied.index > r.hs.commit || r.hs.commit > r.log.last.index {
		return fmt.Errorf("invariant 11: applied %d, commit %d, last %d", r.applied.index, r.hs.commit, r.log.last.index)
	}
	return nil
}

func (x *simNode) replica(g ident.Group) *replica { return x.core.replicas[g] }

func (x *simNode) promised(g ident.Group) *promises {
	p := x.promises[g]
	if p == nil {
		p = &promises{votes: map[uint64]uint64{}}
		x.promises[g] = p
	}
	return p
}

func (x *simNode) abandon() {
	x.up = false
	x.recv.close()
	_ = errors.Join(x.stores.state.db.Close(), x.stores.log.db.Close())
	x.stores.cache.Unref()
}

// crash drops what was not synced, or keeps a random part of it, and starts again.
func (x *simNode) crash() error {
	w := x.w
	w.stats.Crashes++
	cfg := vfs.CrashCloneCfg{}
	if w.rng.IntN(3) == 0 {
		w.stats.TornCrashes++
		cfg = vfs.CrashCloneCfg{UnsyncedDataPercent: w.rng.IntN(100), RNG: rand.New(rand.NewPCG(w.rng.Uint64(), 1))}
	}
	return x.reboot(x.fs.CrashClone(cfg))
}

func (x *simNode) kill() {
	x.abandon()
	for _, op := range x.w.ops {
		if op.node == x {
			op.w.done(Applied{}, oerr.Errorf("sim", oerr.OutcomeUnknown, "node %d crashed", x.id))
		}
	}
}

// reboot kills the node and starts it on another disk.
func (x *simNode) reboot(disk *vfs.MemFS) error {
	w := x.w
	x.kill()
	x.fs = disk
	x.appends, x.applies, x.written, x.orders, x.crashAfterInstall = nil, nil, nil, nil, false
	if err := errors.Join(x.open(), x.start()); err != nil {
		return err
	}
	w.load.Crashed(x.id)
	return nil
}

// drain takes what the core wants.
func (x *simNode) drain() {
	for range 1000 {
		x.dropGuard()
		out := x.core.ready()
		if out.empty() {
			return
		}
		x.appends = append(x.appends, out.appends...)
		x.applies = append(x.applies, out.applies...)
		x.orders = append(x.orders, out.snapshots...)
		for i := range out.msgs {
			m := &out.msgs[i]
			if m.m != nil {
				x.promise(m.group, m.m)
			}
			b := appendBatchHeader(nil, x.id, x.w.nowMS(x))
			if m.m == nil {
				b = appendHashReport(b, m.group, m.hash)
			} else {
				b = appendMessage(b, m.group, m.m, m.hint)
			}
			x.w.stats.Messages++
			x.w.net = append(x.w.net, simMsg{x, m.node, b})
		}
	}
	x.w.failf("node %d: the core never comes to rest", x.id)
}

// promise notes what a message tells others for good.
func (x *simNode) promise(g ident.Group, m *pb.Message) {
	if t := m.GetType(); m.GetReject() || t != pb.MsgVoteResp && t != pb.MsgAppResp {
		return
	}
	p := x.promised(g)
	p.term = max(p.term, m.GetTerm())
	if m.GetType() == pb.MsgVoteResp {
		if other, ok := p.votes[m.GetTerm()]; ok && other != m.GetTo() {
			x.w.failf("invariant 11: node %d voted for %#x and for %#x in term %d of group %d", x.id, other, m.GetTo(), m.GetTerm(), g)
		}
		p.votes[m.GetTerm()] = m.GetTo()
		return
	}
	if m.GetTerm() > p.acked.term {
		p.acked = entryID{0, m.GetTerm()}
	}
	if m.GetTerm() == p.acked.term {
		p.acked.index = max(p.acked.index, m.GetIndex())
	}
}

func (x *simNode) write() {
	ts := x.appends
	x.appends = nil
	if len(ts) == 0 {
		return
	}
	_, _, err := x.stores.log.write(ts)
	if err != nil {
		x.w.failf("node %d: %v", x.id, err)
		return
	}
	sync := false
	for _, t := range ts {
		sync = sync || t.sync
		if t.writeHS && sync {
			x.promised(t.r.group).durable = t.hs
		}
	}
	x.written = append(x.written, ts...)
}

func (x *simNode) complete() {
	ts := x.written
	x.written = nil
	x.core.appendDone(ts)
}

func (x *simNode) apply() {
	ts := x.applies
	x.applies = nil
	if len(ts) == 0 {
		return
	}
	if err := x.applier.run(ts); err != nil {
		x.w.failf("node %d: %v", x.id, err)
		return
	}
	x.noteLeadersApplied(ts)
	for _, t := range ts {
		if t.install != nil {
			x.w.stats.Snapshots++
			if x.w.rng.IntN(4) == 0 {
				x.crashAfterInstall = true
			}
		}
	}
	x.core.applyDone(ts)
}

// streamOne sends one snapshot, chunk by chunk; it may break off.
func (x *simNode) streamOne(lossy bool) {
	if len(x.orders) == 0 {
		return
	}
	o := x.orders[0]
	x.orders = x.orders[1:]
	x.core.snapshotSent(o.r, o.to, x.stream(o, lossy))
}

func (x *simNode) stream(o snapshotOrder, lossy bool) error {
	w := x.w
	if o.node == 0 {
		return errors.New("no node")
	}
	to := w.receiver(x, o.node)
	if to == nil {
		return errors.New("unreachable")
	}
	src, err := newSnapshotSource(x.stores.state, chunkInfo{
		stream: ident.ID{byte(w.rng.Uint32()), byte(w.rng.Uint32()), byte(w.rng.Uint32()), 1}, group: o.r.group, to: o.to, from: o.r.id, node: x.id, term: o.term,
	}, 1<<10)
	if err != nil {
		return err
	}
	defer src.close()
	for {
		b, err := src.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if lossy && w.rng.IntN(8) == 0 {
			to.recv.close()
			return errors.New("broke off")
		}
		st, err := to.recv.take(b)
		if err != nil {
			return err
		}
		if st != nil {
			to.core.snapshotStaged(st)
			to.drain()
			to.recv.release(st)
		}
	}
}

// watched compares what the replicas of a group do with an entry.
type watched struct {
	StateMachine
	w *world
}

func (m *watched) Apply(rw ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	h := fnv.New64a()
	h.Write(data)
	data = append([]byte(nil), data...) // it may be changed in place
	res, err := m.StateMachine.Apply(rw, g, index, data)
	h.Write(res)
	w, at := m.w, groupIndex{g, index}
	if old, ok := w.applied[at]; ok && old != h.Sum64() {
		w.failf("invariant 9: two different commands, or results, at index %d of group %d", index, g)
	}
	w.applied[at] = h.Sum64()
	if err == nil && index > w.seen[g] {
		w.seen[g] = index
		w.load.Applied(g, index, data, res)
	}
	return res, err
}

type nopSender struct{}

func (nopSender) SendRaft(ident.Node, []byte) bool { return true }
func (nopSender) SendSnapshot(_ context.Context, _ ident.Node, _ func() ([]byte, error)) error {
	return errors.New("not here")
}
