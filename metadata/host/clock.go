package host

import (
	"fmt"

	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
)

// clockRule gives a leader the time for its entries. Object lock and lifecycle expiry depend on the stamps, so they come
// from the cluster's time (package medianclock), never from one node's clock. A leader that has no such time proposes
// nothing, and hands its leadership over.
//
// A node that has most of a group's voters may run without the others. If it has heard no peer since it started, it uses
// its own clock after leading the group for loneElections election timeouts.
type clockRule struct {
	time *medianclock.Clock
	last medianclock.Time // This is from the latest tick or proposal.

	// The hosts of a node share time and its lock, so each passes on only one reading for each peer and tick.
	sampled map[ident.Node]bool

	wait int // ticks until the next attempt to hand over
}

func newClockRule(c *core) clockRule {
	k := clockRule{time: c.cfg.Clock, sampled: map[ident.Node]bool{}}
	if k.time == nil {
		k.time = medianclock.New(c.cfg.Node, func() (wallMS, steadyMS int64) { return c.nowMS, c.monotonicMS })
	}
	return k
}

// sample notes the clock in a peer's batch of messages.
func (k *clockRule) sample(n ident.Node, peerMS int64) {
	if !k.sampled[n] {
		k.sampled[n] = true
		k.time.Overhear(n, peerMS)
	}
}

func (k *clockRule) tick(c *core) {
	clear(k.sampled)
	k.last = k.time.Read()
	for _, r := range c.order {
		if r.ledTicks++; !r.leader {
			r.ledTicks = 0
		}
	}
	if k.wait--; !k.last.Agreed && k.last.Peers > 0 && k.wait <= 0 {
		k.wait = handOverTicks
		for _, r := range c.order {
			c.handOver(r, EventClock, k.problem())
		}
	}
}

// allows reads the time into k.last, and reports whether r may stamp entries with it.
func (k *clockRule) allows(c *core, r *replica) bool {
	k.last = k.time.Read()
	if k.last.Agreed || k.last.Peers > 0 {
		return k.last.Agreed
	}
	var here, elsewhere int // voters
	for _, m := range r.members {
		switch {
		case m.Learner:
		case m.Node == c.cfg.Node:
			here++
		default:
			elsewhere++
		}
	}
	// A single node has only its own clock.
	return elsewhere == 0 || here > elsewhere && !k.last.Heard && r.ledTicks >= loneElections*c.cfg.ElectionTicks
}

// problem says why there is no time.
func (k *clockRule) problem() string {
	if k.last.Peers == 0 {
		return "no other node has confirmed this node's clock"
	}
	return fmt.Sprintf("the %d clocks that this node knows do not settle the time; correct them, or start more nodes", k.last.Peers+1)
}
