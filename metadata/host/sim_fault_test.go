package host

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
)

// The faults in this file go beyond what Raft tolerates: disks that go back in time, twins and wrong rows.
// Each begins a schedule of the register simulation, and lasts until that schedule is healed.

// guard is a rule that a run can leave out, to show that the checks notice.
type guard string

const (
	guardAwait     guard = "wait for the voters' answers"
	guardLongest   guard = "support no shorter log"
	guardCommitted guard = "support no log without the committed entries"
	guardTerm      guard = "vote in no reported term"
	guardOneStart  guard = "accept one start of a node"
	guardClaim     guard = "wait until the peers accept a claim"
	guardWitness   guard = "a copy is no witness"
	guardPromise   guard = "vote for nobody during a leader lease"
)

// dropGuard undoes what the guard that this run leaves out has recorded.
func (x *simNode) dropGuard() {
	for _, r := range x.core.order {
		switch x.w.without {
		case guardAwait:
			r.check.ticks = max(r.check.ticks, answerElections*x.core.cfg.ElectionTicks)
		case guardLongest:
			r.check.longest = entryID{}
		case guardCommitted:
			r.check.committed = entryID{}
		case guardTerm:
			r.check.term = 0
		case guardWitness:
			r.copied = nil
		case guardPromise:
			r.lease.promisedUntil = 0
		}
	}
}

// keepAssumptions slows a restored replica's start check, which promises nothing if the voters
// answer too late, or if one with entries that nobody knows to be committed fails to win in time.
func (x *simNode) keepAssumptions() {
	if !x.restored {
		return
	}
	r := x.replica(simGroup)
	t := x.w.twins // the claim alone must protect against a voter that still talks to the original
	late := slices.ContainsFunc(r.members, func(m Member) bool {
		return !m.Learner && !r.check.answered[m.Replica] && (t == nil || t.acceptsCopy(m.Node))
	})
	unknown := r.log.last.behind(r.check.longest) && r.check.committed.index < x.w.seen[simGroup]
	if late || r.applied.index < r.check.replay {
		r.check.ticks = 0
	} else if unknown {
		r.check.ticks = min(r.check.ticks, answerElections*x.core.cfg.ElectionTicks)
	}
}

// voters returns the nodes with a vote in random order, or nil if the group has no leader.
func (w *world) voters() (voters []*simNode) {
	l := w.leader(simGroup)
	if l == nil {
		return nil
	}
	for _, id := range votersOf(l.replica(simGroup).members) {
		voters = append(voters, w.nodes[nodeOf(id)-1])
	}
	w.rng.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	return voters
}

// cutOff cuts all links of the nodes.
func (w *world) cutOff(nodes ...*simNode) {
	for _, x := range nodes {
		for _, y := range w.nodes {
			w.cut[[2]ident.Node{x.id, y.id}], w.cut[[2]ident.Node{y.id, x.id}] = true, true
		}
	}
}

func (w *world) must(what string, err error) {
	if err != nil {
		w.failf("%s: %w", what, err)
	}
}

// fault begins one of the faults in some schedules.
func (w *world) fault() {
	voters := w.voters()
	if len(voters) < 3 {
		return
	}
	// A run without a guard has only the fault that needs it, in every schedule.
	switch p, g := w.rng.IntN(16), w.without; {
	case g == guardPromise:
		w.threatenLease()
	case g == guardOneStart, g == guardClaim, g == "" && p == 0:
		w.startTwin(voters)
	case g == guardWitness, g == "" && p == 1:
		w.spreadWrongRow(voters)
	case g != "", p == 2, p == 3:
		w.rollBack(voters)
	case p == 4:
		w.degrade(voters)
	}
}

// run lets some rounds pass, in which every process that takes itself for the leader has clients.
func (w *world) run(rounds int) {
	for round := 0; round < rounds && w.err == nil; round++ {
		for _, x := range w.nodes {
			x.crashAfterInstall = false
			if x.replica(simGroup).leader && round%3 == 0 {
				w.load.(*registerLoad).set(x)
			}
		}
		w.settle(1)
	}
}

// serves reports whether some leader commits an entry within a number of rounds.
func (w *world) serves(rounds int, nodes ...*simNode) bool {
	for before := w.stats.Acked; rounds > 0 && w.err == nil; rounds-- {
		for _, x := range nodes {
			x.crashAfterInstall = false
			if x.replica(simGroup).leader {
				w.load.(*registerLoad).set(x)
			}
		}
		w.tick(nodes...)
		w.quiet()
		if w.stats.Acked > before {
			return true
		}
	}
	return false
}

// degrade requires that no guard blocks a group that lacks one link or a minority, whoever restarts.
func (w *world) degrade(voters []*simNode) {
	w.stats.Degraded++
	if w.rng.IntN(2) == 0 {
		w.cutOff(voters[:(len(voters)-1)/2]...)
	} else {
		w.cutLink(voters[0], voters[1])
	}
	for _, x := range voters {
		if w.rng.IntN(2) == 0 {
			w.must("crash", x.crash())
		}
	}
	if !w.serves(maxHealRounds, w.nodes...) {
		w.failf("a connected majority commits nothing%s", w.describe())
	}
}

// snapshotDisk returns the disk as a machine snapshot has it.
func (x *simNode) snapshotDisk() *vfs.MemFS { return x.fs.CrashClone(vfs.CrashCloneCfg{}) }

// restore restarts the node from an old copy of its disk.
func (x *simNode) restore(disk *vfs.MemFS) {
	x.w.stats.Restores++
	x.restored, x.promised(simGroup).durable = true, hardState{}
	x.w.must("restore", x.reboot(disk))
}

// rollBack restores a voter after it has helped a bare majority to elect or to commit.
func (w *world) rollBack(voters []*simNode) {
	w.fixedMembers = true
	lagging, majority := voters[:(len(voters)-1)/2], voters[(len(voters)-1)/2:]
	x := majority[0]
	disk := x.snapshotDisk()
	w.cutOff(lagging...)
	running := w.nodes
	if w.rng.IntN(2) == 0 { // the others stand still, and a leader among them stays one
		running = majority
	}
	for range 1 + w.rng.IntN(3) {
		w.serves(maxHealRounds, running...)
	}
	if w.rng.IntN(2) == 0 { // a leader that remains would notice the restore at once
		w.cutOff(x)
		w.settle(2 * x.core.cfg.ElectionTicks)
	}
	x.restore(disk)
	for _, y := range voters {
		if y != x && w.rng.IntN(3) == 0 {
			w.must("crash", y.crash())
		}
	}
	// Those who know more now miss an election: either at once, or after they have answered.
	clear(w.cut)
	if w.rng.IntN(2) == 0 {
		w.tick(x)
		w.quiet()
	}
	w.cutOff(majority[1:]...)
	w.serves(w.rng.IntN(2*longestElections*x.core.cfg.ElectionTicks), w.nodes...)
}

// wrongRow is the key of a row that no entry writes. It is in the first range.
func wrongRow() []byte { return append(prefix(simGroup, stateRow), 'a') }

func (x *simNode) hasWrongRow() bool {
	_, c, err := x.stores.state.db.Get(wrongRow())
	return err == nil && c.Close() == nil
}

// setWrongRow adds or deletes it durably, so that no earlier hash check is replayed over the change.
func (x *simNode) setWrongRow(wrong bool) {
	db := x.stores.state.db
	if wrong {
		x.w.must("set", db.Set(wrongRow(), nil, pebble.NoSync))
	} else {
		x.w.must("delete", db.Delete(wrongRow(), pebble.NoSync))
	}
	x.w.must("flush", x.stores.state.flush())
}

// compare has the leader compare the next range, or with first the one that has the wrong row.
func (w *world) compare(first bool) {
	if l := w.leader(simGroup); l != nil && l.replica(simGroup).isReady() {
		if first {
			l.replica(simGroup).hashFrom = nil
		}
		l.core.checkHashes(l.replica(simGroup))
		w.settle(3) // followers learn of a commit with the next tick
	}
}

// spreadWrongRow has a leader with a wrong row fill new replicas, until they are a majority.
func (w *world) spreadWrongRow(voters []*simNode) {
	w.stats.WrongRows++
	w.fixedMembers = true
	l := w.leader(simGroup)
	l.setWrongRow(true)
	others := slices.DeleteFunc(voters, func(x *simNode) bool { return x == l })
	for _, x := range others[:(len(others)+1)/2] {
		w.recreate(x)
		if w.rng.IntN(2) == 0 {
			w.must("crash", x.crash())
			w.settle(2)
		}
	}
	w.compare(true)
}

// stopped checks the reason for which a replica has stopped.
func (x *simNode) stopped(g ident.Group, why string) {
	switch r := x.replica(g); {
	case why == Removed, why == rolledBack && x.restored:
	case why == overwritten:
		x.w.failf("invariant 1: node %d: %s", x.id, why)
	case why != condemned:
		x.w.failf("node %d: replica stopped: %s", x.id, why)
	case x.hasWrongRow():
	case !x.w.fixedMembers || !r.member(r.id).Learner: // all voters may be wrong by now
		x.w.failf("invariant 9: node %d has the right rows, and was outvoted", x.id)
	}
}

// change makes a membership change through whoever leads.
func (w *world) change(typ pb.ConfChangeType, m Member) {
	for range maxHealRounds {
		wt := newWaiter()
		if l := w.leader(simGroup); l != nil {
			l.core.changeMember(simGroup, typ, m, wt)
		}
		for range 2 {
			w.settle(1)
			for _, x := range w.nodes {
				x.crashAfterInstall = false
			}
		}
		if wt.outcomeOr(errors.New("no outcome")).err == nil || w.err != nil {
			return
		}
	}
	w.failf("no %s of replica %#x%s", typ, m.Replica, w.describe())
}

// recreate replaces a node's replica by one of the next generation, as the controller does.
func (w *world) recreate(x *simNode) {
	old := x.replica(simGroup)
	voted := !old.member(old.id).Learner
	w.change(pb.ConfChangeRemoveNode, Member{Replica: old.id})
	id := ReplicaIDAt(ReplicaDrive(old.id), ReplicaIncarnation(old.id), ReplicaGeneration(old.id)+1)
	x.core.remove(old)
	delete(x.promises, simGroup)
	w.must("create", x.create(simGroup, id, nil))
	w.change(pb.ConfChangeAddLearnerNode, Member{Replica: id, Node: x.id})
	for round := 0; x.replica(simGroup).applied.index == 0 && w.err == nil; round++ {
		w.settle(1)
		if round > maxHealRounds {
			w.failf("node %d gets no snapshot%s", x.id, w.describe())
		}
	}
	if voted {
		w.change(pb.ConfChangeAddNode, Member{Replica: id})
	}
}

// endFault removes what a fault has left in a world that has come to rest.
func (w *world) endFault() error {
	if slices.ContainsFunc(w.nodes, (*simNode).hasWrongRow) {
		for _, x := range w.nodes {
			x.setWrongRow(false)
		}
	}
	for _, x := range w.nodes {
		x.restored = false
		if x.replica(simGroup).stopped {
			w.recreate(x)
		}
	}
	w.fixedMembers = false
	if w.err != nil {
		return fmt.Errorf("after the fault: %w", w.err)
	}
	return nil
}
