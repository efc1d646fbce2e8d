package host

import (
	"math/rand/v2"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

type progress = tracker.Progress

// core is the deterministic part of a host: inputs go in as method calls, what is to be done about them comes out of
// ready. It has no goroutine, no clock and no network, and it waits for nothing. It reads the log store, through raft.
type core struct {
	cfg       *Config
	rng       *rand.Rand
	replicas  map[ident.Group]*replica
	order     []*replica // by group, so that no outcome depends on map order
	dirty     []*replica
	nonce     uint64
	nowMS     int64
	ticks     int // since the start
	clock     clockRule
	hung      int    // ticks for which a write or an apply has not ended, past the limit; the driver counts
	logBudget uint64 // bytes that all logs may keep for members that lag
	metrics   *metrics
	onEvent   func(Event)

	monotonicMS int64 // since any fixed moment; the driver sets it together with nowMS

	out   output
	arena []byte // proposals being wrapped; raft copies them
}

// output is what the driver has to do. Messages may go out at once: raft holds back what needs the log first.
type output struct {
	msgs      []outMsg
	appends   []*appendTask // in order; appendDone afterwards
	applies   []*applyTask  // in order; applyDone afterwards
	snapshots []snapshotOrder
}

func (o *output) empty() bool {
	return len(o.msgs)+len(o.appends)+len(o.applies)+len(o.snapshots) == 0
}

// outMsg is a message for a node: a raft message or a hash report.
type outMsg struct {
	node  ident.Node
	group ident.Group
	r     *replica
	m     *pb.Message // nil: report
	hint  uint64
	hash  hashReport
}

// snapshotOrder asks the driver to stream the group's state to a replica.
type snapshotOrder struct {
	r    *replica
	to   uint64
	node ident.Node
	term uint64
}

// proposal is one entry to propose.
type proposal struct {
	data []byte
	w    *waiter
}

func newCore(cfg *Config, m *metrics) *core {
	seed := cfg.Seed
	if seed == 0 {
		seed = rand.Uint64()
	}
	rng := rand.New(rand.NewPCG(seed, uint64(cfg.Node)))
	c := &core{
		cfg: cfg, rng: rng, replicas: make(map[ident.Group]*replica), nonce: rng.Uint64(), metrics: m, onEvent: cfg.OnEvent,
		logBudget: defaultLogBudget,
	}
	c.clock = newClockRule(c)
	return c
}

func (c *core) nextNonce() uint64 {
	c.nonce++
	if c.nonce == 0 {
		c.nonce++
	}
	return c.nonce
}

// start brings a replica to life from what its stores hold. It decides what the log really is (PROTOCOLS G).
func (c *core) start(g ident.Group, id uint64, log *groupLog, meta appliedMeta) (*replica, error) {
	r := &replica{
		group: g, id: id, log: log, sm: c.cfg.StateMachines(g), nodes: make(map[uint64]ident.Node),
		reports: make(map[uint64]map[uint64]hashReport), sending: make(map[uint64]bool), holds: make(map[uint64]hold),
		matches: make(map[uint64]uint64),
		commits: make(map[uint64]outMsg), full: make(map[uint64]fullness),
	}
	r.shared.mu.waiters = make(map[uint64]*waiter)
	r.applied = meta.entryID
	r.setMembers(meta.members)
	log.applied = func() (entryID, []Member) { return r.applied, r.members }
	log.conf = confState(meta.members)
	r.shared.applied.Store(meta.index)
	reset, why := reconcile(log, meta.entryID)
	if reset {
		// The store still has the old log: it goes before the first new entry is written.
		c.out.appends = append(c.out.appends, &appendTask{r: r, reset: &meta.entryID, hs: log.hs, writeHS: true, sync: true})
		r.resets++
	}
	if why != "" {
		r.hs = log.hs
		c.add(r)
		c.stop(r, reconcileCause(why), why)
		return r, nil
	}
	r.hs = log.hs
	r.term = log.hs.term
	l := c.cfg.Limits
	rn, err := newRawNode(&raft.Config{
		ID: id, ElectionTick: c.cfg.ElectionTicks, HeartbeatTick: c.cfg.HeartbeatTick, Storage: log, Applied: meta.index,
		AsyncStorageWrites: true, MaxSizePerMsg: l.MaxSizePerMsg, MaxCommittedSizePerReady: l.MaxCommittedBatch,
		MaxUncommittedEntriesSize: l.MaxUncommitted, MaxInflightMsgs: l.MaxInflightMsgs, MaxInflightBytes: l.MaxInflightBytes,
		CheckQuorum: true, PreVote: true, ReadOnlyOption: raft.ReadOnlySafe, Logger: raftLogger{},
		DisableProposalForwarding: true, StepDownOnRemoval: true,
		// changeMember allows one change at a time. Raft's own check also counts a change that it dropped, and then
		// silently replaces the next one by an empty entry.
		DisableConfChangeValidation: true,
	})
	if err != nil {
		return nil, err
	}
	r.rn = rn
	r.resetElection(c)
	r.hashTicks = c.cfg.HashTicks
	r.hashProgress.settled = meta.index
	c.add(r)
	r.publish()
	c.mark(r)
	return r, nil
}

func newRawNode(cfg *raft.Config) (rn *raft.RawNode, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = oerr.Errorf("host.start", oerr.Corrupt, "replica %#x: %s", cfg.ID, recovered(p))
		}
	}()
	return raft.NewRawNode(cfg)
}

// reconcile settles where log and applied state disagree after a crash. It returns whether the log became empty, and
// why the replica cannot run.
func reconcile(l *groupLog, applied entryID) (reset bool, why string) {
	if l.trunc.index > applied.index {
		return false, "log begins after the applied index: the state store lost what it had flushed"
	}
	term, err := l.Term(applied.index)
	if reset = applied.index > l.last.index || (err == nil && term != applied.term); reset {
		// A snapshot was installed and the crash came before the log was reset: the log is empty here.
		l.reset(applied)
		l.hs.commit = applied.index
	} else if err != nil {
		return false, "log: " + err.Error()
	}
	if l.hs.term < l.last.term {
		// Only a snapshot brings entries of a term whose hard state was not written with them. No vote was cast in it.
		l.hs.term, l.hs.vote = l.last.term, 0
	}
	l.hs.commit = max(l.hs.commit, applied.index)
	if l.hs.commit > l.last.index {
		return false, logEndsEarly
	}
	return reset, ""
}

func (c *core) add(r *replica) {
	c.replicas[r.group] = r
	c.order = append(c.order, r)
	slices.SortFunc(c.order, func(a, b *replica) int { return int(int64(a.group) - int64(b.group)) })
}

func (c *core) remove(r *replica) {
	delete(c.replicas, r.group)
	c.order = slices.DeleteFunc(c.order, func(x *replica) bool { return x == r })
	c.dirty = slices.DeleteFunc(c.dirty, func(x *replica) bool { return x == r })
}

func (c *core) mark(r *replica) {
	if !r.dirty && !r.stopped {
		r.dirty = true
		c.dirty = append(c.dirty, r)
	}
}

func (c *core) event(k EventKind, r *replica, index uint64, text string) {
	c.onEvent(Event{Kind: k, Group: r.group, Replica: r.id, Term: r.term, Index: index, Text: text})
}

// stop ends a replica for good: no vote, no acknowledgement, no read any more.
func (c *core) stop(r *replica, cause StopCause, why string) {
	if r.stopped {
		return
	}
	r.stopped, r.cause = true, cause
	r.shared.stopped.Store(&why)
	err := r.stoppedError("host")
	r.failReads(err)
	r.failWaiters(oerr.E("host", oerr.OutcomeUnknown, err))
	r.endLease()
	r.leader, r.lead = false, 0
	r.publish()
	c.event(EventStopped, r, r.applied.index, why)
}

// guard runs f on the engine; a panic of the engine stops the replica.
func (c *core) guard(r *replica, f func()) {
	defer func() {
		if p := recover(); p != nil {
			c.stopAfterPanic(r, p)
		}
	}()
	f()
	c.mark(r)
}

// stepBatch takes messages that came from a node.
func (c *core) stepBatch(b inBatch) {
	c.clock.sample(b.from, b.nowMS)
	for _, rec := range b.records {
		r := c.replicas[rec.group]
		if r == nil || r.stopped {
			continue
		}
		if rec.msg == nil {
			if rec.hash.to == r.id {
				c.hashReported(r, rec.hash)
			}
			continue
		}
		if rec.msg.GetTo() != r.id {
			continue
		}
		c.step(r, b.from, rec.msg, rec.hint)
	}
}

func (c *core) step(r *replica, from ident.Node, m *pb.Message, hint uint64) {
	if id := m.GetFrom(); r.nodes[id] == 0 && len(r.nodes) < 2*maxReplicas {
		r.nodes[id] = from
	}
	if !c.stepStartCheck(r, m) || !c.stepLease(r, m) {
		return
	}
	if r.contradicts(m) {
		c.stop(r, StopDamaged, overwritten)
		return
	}
	switch m.GetType() {
	case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap:
		if m.GetTerm() >= r.term {
			r.sinceLeader = 0
			if hint != 0 {
				r.minMatch = hint
			}
		}
	case pb.MsgHeartbeatResp, pb.MsgAppResp:
		if r.noteFull(m, hint) {
			return
		}
	case pb.MsgVote:
		r.sinceLeader = 0 // as raft does: whoever asks gets the time to win
	}
	c.guard(r, func() { _ = r.rn.Step(m) })
}

// tick advances the clock of all replicas by one tick.
func (c *core) tick(nowMS int64) {
	c.nowMS = nowMS
	c.ticks++
	c.clock.tick(c)
	if c.hung%handOverTicks == 1 {
		for _, r := range c.order {
			c.handOver(r, EventHung, "a write or apply on this drive does not end")
		}
	}
	for _, r := range c.order {
		if r.stopped {
			continue
		}
		c.tickStartCheck(r)
		c.guard(r, func() {
			r.ticked = true
			r.rn.Tick()
			c.alignHeartbeat(r)
			if r.lead != 0 {
				r.campaigns = 0
			}
			if !r.leader && r.electionDue(c) {
				r.resetElection(c)
				r.campaigns++
				if m := r.member(r.id); m != nil && !m.Learner {
					_ = r.rn.Campaign()
				}
			}
		})
		if r.stopped {
			continue
		}
		c.tickLeader(r)
		c.tickHashProgress(r)
		r.log.evict(min(r.applied.index, max(r.minMatch, 1)), -1)
		r.publish()
	}
}

// alignHeartbeat follows each tick of a replica. It makes all leaders of a host send their heartbeats in the same tick, so
// that a peer gets one batch and answers with one. A new leader that is out of step gets extra ticks, once. Its first
// heartbeat and its first check of the quorum thus come less than one heartbeat interval early, and nothing comes later.
func (c *core) alignHeartbeat(r *replica) {
	if !r.leader || r.alignedTerm == r.term {
		return
	}
	r.alignedTerm = r.term
	for range (c.ticks - 1) % c.cfg.HeartbeatTick {
		r.rn.Tick()
	}
}

// resetElection draws a new timeout: raft's own lies between ElectionTicks and twice that, later than PROTOCOLS G asks.
func (r *replica) resetElection(c *core) {
	r.sinceLeader = 0
	r.electAfter = c.cfg.ElectionTicks + 1 + c.rng.IntN(5)
}

// electionDue retries the first campaign early, so that a split vote does not cost another whole timeout. Later ones get the
// whole timeout, which slow drives need.
func (r *replica) electionDue(c *core) bool {
	r.sinceLeader++
	if r.campaigns == 1 {
		return r.sinceLeader >= r.electAfter-c.cfg.ElectionTicks+c.cfg.ElectionTicks/5
	}
	return r.sinceLeader >= r.electAfter
}

// tickLeader does what a leader does from time to time.
func (c *core) tickLeader(r *replica) {
	if !r.leader {
		return
	}
	for _, m := range r.members {
		if o, ok := r.commits[m.Replica]; ok {
			delete(r.commits, m.Replica)
			c.out.msgs = append(c.out.msgs, o)
		}
	}
	c.tickFull(r)
	r.minMatch = r.applied.index
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr progress) {
		if id != r.id {
			r.minMatch = min(r.minMatch, pr.Match)
			c.trackProgress(r, id, pr.Match)
		}
	})
	c.limitHolds(r)
	c.tickHash(r)
	c.settle(r)
}

// settle writes an empty entry when this leader has applied all changes of the members and will know so after a crash. Whatever
// is committed from then on has the majority that they say, which Forsake has to know: no other empty entry follows one of its term.
func (c *core) settle(r *replica) {
	if r.settled || !r.isReady() || r.confNonce != 0 || r.keeping > 0 {
		return
	}
	c.guard(r, func() { r.settled = r.rn.Propose(nil) == nil })
}

// handOver gives the leadership of a group away, to whoever is there and furthest. A leader that is of no use has to do this
// itself: as long as it answers, nobody else tries to lead.
func (c *core) handOver(r *replica, why EventKind, text string) {
	if !r.leader || r.stopped {
		return
	}
	c.event(why, r, 0, text)
	var best, match uint64
	r.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr progress) {
		if why == EventClock && r.nodes[id] == c.cfg.Node {
			return // another drive of this node has the same clock
		}
		if id != r.id && typ == raft.ProgressTypePeer && pr.RecentActive && pr.Match >= match {
			best, match = id, pr.Match
		}
	})
	if best != 0 {
		c.guard(r, func() { r.rn.TransferLeader(best) })
	}
}

// leading returns the group's replica, or an error if it does not lead.
func (c *core) leading(op string, g ident.Group) (*replica, error) {
	r := c.replicas[g]
	switch {
	case r == nil:
		return nil, oerr.Errorf(op, oerr.NotLeader, "group %d has no replica here", g)
	case r.stopped:
		return nil, r.stoppedError(op)
	case !r.leader:
		return nil, r.notLeader(op)
	}
	return r, nil
}

// propose stamps and proposes; each waiter gets its outcome, now or after apply.
func (c *core) propose(g ident.Group, ps []proposal) {
	const op = "host.propose"
	r, err := c.leading(op, g)
	switch {
	case err != nil:
	case c.hung > 0:
		err = oerr.Errorf(op, oerr.Unavailable, "group %d: the drive of its leader hangs", g)
	case !c.clock.allows(c, r):
		err = oerr.Errorf(op, oerr.Unavailable, "group %d: %s", g, c.clock.problem())
	}
	if err != nil {
		for _, p := range ps {
			p.w.done(Applied{}, err)
		}
		return
	}
	for len(ps) > 0 {
		n, size := 0, 0
		for n < len(ps) && (n == 0 || size+len(ps[n].data) <= maxProposalBatch) {
			size += len(ps[n].data)
			n++
		}
		c.proposeBatch(r, ps[:n])
		ps = ps[n:]
	}
}

// proposeBatch proposes ps as one message, so that followers get them in one message, too.
func (c *core) proposeBatch(r *replica, ps []proposal) {
	const op = "host.propose"
	c.arena = c.arena[:0]
	type part struct {
		nonce  uint64
		lo, hi int
		w      *waiter
	}
	parts := make([]part, 0, len(ps))
	for _, p := range ps {
		nonce := c.nextNonce()
		if !r.addWaiter(nonce, p.w) {
			p.w.done(Applied{}, oerr.Errorf(op, oerr.Busy, "group %d: %d proposals wait already", r.group, maxWaiters))
			continue
		}
		lo := len(c.arena)
		c.arena = appendEntryData(c.arena, entryCommand, nonce, r.sm.Stamp(p.data, c.clock.last.NowMS))
		parts = append(parts, part{nonce, lo, len(c.arena), p.w})
	}
	if len(parts) == 0 {
		return
	}
	es := make([]pb.Entry, len(parts))
	ptrs := make([]*pb.Entry, len(parts))
	for i, p := range parts {
		es[i].Data = c.arena[p.lo:p.hi:p.hi]
		ptrs[i] = &es[i]
	}
	var err error
	c.guard(r, func() {
		err = r.rn.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: new(r.id), Entries: ptrs})
	})
	c.metrics.proposals.Add(uint64(len(parts)))
	if err == nil {
		return
	}
	for _, p := range parts {
		if r.takeWaiter(p.nonce) != nil {
			p.w.done(Applied{}, oerr.Errorf(op, oerr.Busy, "group %d: %w", r.group, err))
		}
	}
}

// proposeOwn proposes an entry of the host's own, and reports whether raft took it.
func (c *core) proposeOwn(r *replica, data []byte) (ok bool) {
	c.guard(r, func() { ok = r.rn.Propose(data) == nil })
	return ok
}
