package host

import (
	"time"

	"objstore/internal/ident"
)

func percentOf(d time.Duration, percent int) time.Duration { return d / 100 * time.Duration(percent) }

// leaseClock runs 10 % slow, right or 10 % fast, depending on the node and the seed. It goes on
// while a node is frozen, as CLOCK_BOOTTIME does.
func (x *simNode) leaseClock() time.Duration {
	percent := 90 + 10*int((x.w.seed+uint64(x.id))%3)
	return time.Duration(x.id)*time.Hour + percentOf(x.w.elapsed, percent)
}

// promiseInterval is the hosts' TickInterval, which the cores use only for leases. With some seeds it
// is longer than an election, so that nothing but the promises protects a lease.
func (w *world) promiseInterval() time.Duration {
	if w.faults && w.seed%4 == 2 {
		return 8 * tickMS * time.Millisecond
	}
	return tickMS * time.Millisecond
}

func (x *simNode) holdsLease(g ident.Group) bool {
	r := x.replica(g)
	return x.up && r != nil && r.holdsLease(x.leaseClock)
}

// checkLeases is called when a node has won an election.
func (w *world) checkLeases(winner *simNode, g ident.Group) {
	for _, x := range w.nodes {
		if x.holdsLease(g) {
			w.failf("invariant 1: node %d was elected in group %d while node %d held a leader lease", winner.id, g, x.id)
		}
	}
}

// noteLeadersApplied records what a leader may have acknowledged, or shown to a reader.
func (x *simNode) noteLeadersApplied(tasks []*applyTask) {
	for _, t := range tasks {
		if t.r.leader {
			x.w.visible[t.r.group] = max(x.w.visible[t.r.group], t.r.shared.applied.Load())
		}
	}
}

// clientRead uses the node's lease if it has one, and a round otherwise. It calls f with the next outcomes.
func (w *world) clientRead(x *simNode, g ident.Group, f func(Applied, error)) {
	if !x.holdsLease(g) {
		w.readIndex(x, g, f)
		return
	}
	w.stats.LeasedReads++
	index := x.replica(g).shared.applied.Load()
	if index < w.visible[g] {
		w.failf("invariant 1: a leased read on node %d saw index %d of group %d, but a leader had applied %d", x.id, index, g, w.visible[g])
	}
	op := &simOp{w: newWaiter(), node: x, g: g, read: true, f: f}
	op.w.done(Applied{Index: index}, nil)
	w.ops = append(w.ops, op)
}

// threatenLease lets a leader take a lease, and at once tries one of the ways to elect another.
func (w *world) threatenLease() {
	g := w.groups[len(w.groups)-1]
	leader := w.leader(g)
	if leader == nil || w.fixedMembers {
		return
	}
	w.read(leader, g)
	w.quiet()
	switch w.rng.IntN(3) {
	case 0:
		w.transfer()
	case 1:
		for range len(w.nodes) / 2 {
			w.must("crash", w.pick().crash())
		}
		w.tick(w.nodes...)
	}
	w.quiet()
	for _, x := range w.nodes {
		if w.rng.IntN(3) > 0 {
			x.core.campaign(g, newWaiter())
		}
	}
	w.quiet()
}
