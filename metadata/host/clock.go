package host

import (
	"fmt"
	"slices"

	"objstore/internal/ident"
)

// clockRule decides whether this node may stamp entries with its wall clock. Object lock and lifecycle expiry depend on
// the stamps, so one wrong clock must never reach the log. A leader whose clock is not trusted proposes nothing and hands
// its leadership over.
//
// Every clock is kept as its base: its reading minus this node's monotonic clock. A base changes only when its clock is
// set, so the samples of peers stay valid across a step of this node's clock.
//
//   - With two or more peers, the clock is trusted if it is within maxClockOffsetMS of their median.
//   - With one peer, it is trusted if it is within maxPairOffsetMS of the peer's.
//   - Otherwise, with fewer than two peers, it is trusted if it has not been set since peers last confirmed it.
//
// A node that has most of a group's voters may run without the others. If it has heard no peer since it started, it uses
// its own clock after leading the group for loneElections election timeouts.
type clockRule struct {
	peers map[ident.Node]clockSample
	heard bool // a peer has sent its clock since the start

	confirmed     bool  // peers have agreed with this clock since the start
	confirmedBase int64 // its base when they last did

	// The last check, and what it was based on.
	trusted bool
	offset  int64 // median of the peers' clocks minus ours, ms
	base    int64
	counted int // peers

	wait int // ticks until the next attempt to hand over
	buf  []int64
}

type clockSample struct {
	base int64
	at   int64 // monotonic
}

// sample notes a peer's clock; the time a batch travels is far below the limit and not corrected for.
func (k *clockRule) sample(c *core, n ident.Node, peerMS int64) {
	if _, known := k.peers[n]; n != c.cfg.Node && (known || len(k.peers) < maxGroupsPerHost) {
		k.peers[n] = clockSample{base: peerMS - c.monotonicMS, at: c.monotonicMS}
		k.heard = true
	}
}

func (k *clockRule) check(c *core) {
	k.base, k.buf = c.nowMS-c.monotonicMS, k.buf[:0]
	for n, s := range k.peers {
		if c.monotonicMS-s.at > clockPeerExpiryMS {
			delete(k.peers, n)
			continue
		}
		k.buf = append(k.buf, s.base-k.base)
	}
	k.counted, k.offset = len(k.buf), 0
	if k.counted > 0 {
		slices.Sort(k.buf)
		k.offset = median(k.buf)
	}
	switch {
	case k.counted > 0 && abs(k.offset) <= maxClockOffsetMS, k.counted == 1 && abs(k.offset) <= maxPairOffsetMS:
		k.trusted, k.confirmed, k.confirmedBase = true, true, k.base
	case k.counted < minClockPeers:
		k.trusted = k.confirmed && abs(k.base-k.confirmedBase) <= maxClockOffsetMS
	default:
		k.trusted = false
	}
}

func (k *clockRule) tick(c *core) {
	k.check(c)
	for _, r := range c.order {
		if r.ledTicks++; !r.leader {
			r.ledTicks = 0
		}
	}
	if k.wait--; !k.trusted && k.counted > 0 && k.wait <= 0 {
		k.wait = handOverTicks
		for _, r := range c.order {
			c.handOver(r, EventClock, k.problem())
		}
	}
}

// allows reports whether r may stamp an entry with c.nowMS. It does not wait for the next tick to notice a step.
func (k *clockRule) allows(c *core, r *replica) bool {
	if !k.trusted || k.counted != len(k.peers) || abs(c.nowMS-c.monotonicMS-k.base) > clockStepMS {
		k.check(c)
	}
	if k.trusted || k.counted > 0 {
		return k.trusted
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
	return elsewhere == 0 || here > elsewhere && !k.heard && r.ledTicks >= loneElections*c.cfg.ElectionTicks
}

// problem says why the clock is not trusted.
func (k *clockRule) problem() string {
	if k.counted == 0 {
		return fmt.Sprintf("no other node has confirmed this node's clock in the last %d s", clockPeerExpiryMS/1000)
	}
	return fmt.Sprintf("clock is %d ms off the peers' median; synchronize the nodes' clocks", -k.offset)
}

// median of an even number of sorted offsets is the smaller one in magnitude: one odd peer of two proves nothing.
func median(s []int64) int64 {
	lo, hi := s[(len(s)-1)/2], s[len(s)/2]
	if abs(lo) < abs(hi) {
		return lo
	}
	return hi
}

func abs(v int64) int64 { return max(v, -v) }
