package host

import (
	"bytes"
	"math"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"

	"objstore/internal/ident"
)

// transferContext marks the vote requests of a candidate whose leader has told it to take over.
// Raft does not export the value, which is part of its protocol. raftfields_test.go pins it, and
// each field of Raft's messages that the lease and the start check borrow.
const transferContext = "CampaignTransfer"

// leaderLease lets a leader answer reads without asking the voters each time.
//
// A ReadIndex round costs twelve messages in a group of seven, only to learn that no other leader
// exists. So a voter that answers a round also promises to help elect nobody for one tick interval.
// Once a majority has answered, the leader uses that round for half a tick interval from its start.
// With ticks of 100 ms, a round that starts at 0 serves reads until 50 ms, and no other leader can
// be elected before 100 ms. Only durations are compared, never the readings of two clocks.
//
// The invariant is that no other replica wins an election while a lease is valid. The leader has
// applied an entry of its term before any round (startRead), and acknowledges a write only after
// applying it. Its applied state therefore has every acknowledged write. The invariant needs:
//
//   - Clocks that count suspension, and whose rates differ by less than a factor of two.
//   - Voters that promise. Raft's own refusal to vote ends with any message of a higher term, so it
//     is not enough. There is no lease while a voter answers without a promise, as 0.5 does.
//   - Promises that outlast a restart. A replica cannot know what it has promised, so it promises
//     again when it starts. That also covers Forsake and recovery, which need a restart. It does so
//     too for each answer to its start check: until then, a twin may have answered in its name.
//   - The end of the lease when the members change, since majorities two changes apart need not meet.
//   - The end of the lease before a transfer, whose votes are exempt from promises. The order to
//     take over may arrive long after the transfer was given up. It therefore names the end of the
//     log, and is exempt only with a log that ends there or earlier. The leader takes no lease until
//     a later entry is committed, after which no such log can win.
//
// Times are readings of Config.leaseClock. The zero value has promised nothing and holds nothing.
type leaderLease struct {
	// These belong to a voter.
	promisedUntil time.Duration
	takeOver      entryID // the term and index of the newest order to take over

	// These belong to a leader, and to its current term.
	roundEnd      time.Duration   // the lease that the round in flight would give; 0 if none
	promises      map[uint64]bool // whether each replica's last answer to a heartbeat had a promise
	transferIndex uint64          // the index in the last order to take over
}

// bootClock reads CLOCK_BOOTTIME. Unlike Go's monotonic clock, it runs while the machine is suspended.
func bootClock() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic("host: cannot read CLOCK_BOOTTIME, which Linux has had since 2.6.39: " + err.Error())
	}
	return time.Duration(now.Nano())
}

// LeasedIndex is ReadIndex without a round. If ok, this replica leads, and has applied everything
// that was acknowledged before the call. Otherwise call ReadIndex, which also renews the lease.
// It needs Config.LeaderLease, and never blocks.
func (h *Host) LeasedIndex(g ident.Group) (applied uint64, ok bool) {
	r := h.replica(g)
	if r == nil || !r.holdsLease(h.cfg.leaseClock) || h.refusal("host.leased_index", 0) != nil {
		return 0, false
	}
	h.metrics.leasedReads.Add(1)
	return r.shared.applied.Load(), true
}

// holdsLease may be called from any goroutine.
func (r *replica) holdsLease(clock func() time.Duration) bool {
	end := time.Duration(r.shared.leaseEnd.Load())
	return end != 0 && clock() < end
}

// usesLease excludes group 0. Its followers serve their own state, so a change takes effect
// before the leader has applied it.
func (c *core) usesLease(r *replica) bool { return r.group != 0 }

// offersLease reports whether the replica takes leases, and tells leaders of its promises. Without
// that it still keeps promises, because its previous process may have made some.
func (c *core) offersLease(r *replica) bool { return c.cfg.LeaderLease && c.usesLease(r) }

func (c *core) promiseMS() uint64 { return uint64(c.cfg.TickInterval.Milliseconds()) }

func (c *core) promise(r *replica) {
	if c.usesLease(r) {
		r.lease.promisedUntil = c.cfg.leaseClock() + c.cfg.TickInterval
	}
}

// promised reports whether the replica must not help to elect a leader now.
func (c *core) promised(r *replica) bool {
	return c.usesLease(r) && c.cfg.leaseClock() < r.lease.promisedUntil
}

// breaksPromise reports whether m asks for a vote that the replica must neither give nor seek.
func (c *core) breaksPromise(r *replica, m *pb.Message) bool {
	return !bytes.Equal(m.Context, []byte(transferContext)) && c.promised(r)
}

// stepLease notes what a received message means for leases. It reports whether m goes on to raft.
func (c *core) stepLease(r *replica, m *pb.Message) bool {
	if !c.usesLease(r) {
		return true
	}
	switch m.GetType() {
	case pb.MsgHeartbeat:
		if len(m.Context) > 0 && m.GetTerm() >= r.term { // only a round's heartbeats have a context
			c.promise(r)
		}
	case pb.MsgHeartbeatResp:
		if r.leader && m.GetTerm() == r.term && r.member(m.GetFrom()) != nil {
			r.lease.promises[m.GetFrom()] = m.GetRejectHint() >= c.promiseMS()
		}
	case pb.MsgTimeoutNow:
		r.lease.takeOver = newest(r.lease.takeOver, entryID{m.GetIndex(), m.GetTerm()})
	case pb.MsgPreVote, pb.MsgVote:
		return !c.breaksPromise(r, m)
	}
	return true
}

// sendLease completes an outgoing message. It reports whether m may be sent.
func (c *core) sendLease(r *replica, m *pb.Message) bool {
	if !c.usesLease(r) {
		return true
	}
	switch m.GetType() {
	case pb.MsgHeartbeatResp:
		if c.offersLease(r) {
			m.RejectHint = new(c.promiseMS())
		}
	case pb.MsgTimeoutNow:
		if c.offersLease(r) {
			r.beginTransfer(m)
		}
	case pb.MsgPreVote, pb.MsgVote:
		// An order without an index comes from a leader that takes no leases.
		if order := r.lease.takeOver; order.index != 0 && order.term+1 == m.GetTerm() && m.GetIndex() > order.index {
			m.Context = nil
		}
		return !c.breaksPromise(r, m)
	}
	return true
}

// beginTransfer ends the lease before the order to take over is sent.
func (r *replica) beginTransfer(order *pb.Message) {
	r.endLease()
	var index uint64
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr progress) {
		if id == order.GetTo() {
			index = pr.Match
		}
	})
	order.Index = new(index)
	if !r.lease.promises[order.GetTo()] {
		index = math.MaxUint64 // the receiver may ignore the index
	}
	r.lease.transferIndex = max(r.lease.transferIndex, index)
	r.settled = false // if the transfer fails, settle writes the later entry that an idle group lacks
}

// beginLeaseRound must be called before the round's heartbeats are sent.
func (c *core) beginLeaseRound(r *replica) {
	if c.offersLease(r) {
		r.lease.roundEnd = c.cfg.leaseClock() + c.cfg.TickInterval/2
	}
}

// renewLease is told that a majority has answered the round in flight.
func (r *replica) renewLease() {
	if r.applied.index <= r.lease.transferIndex {
		return
	}
	for _, m := range r.members {
		if promises, answered := r.lease.promises[m.Replica]; answered && !promises && !m.Learner {
			return
		}
	}
	r.shared.leaseEnd.Store(int64(r.lease.roundEnd))
}

// endLease also keeps the round in flight from renewing it.
func (r *replica) endLease() {
	r.lease.roundEnd = 0
	r.shared.leaseEnd.Store(0)
}

// resetLease forgets what belongs to one term of a leader.
func (r *replica) resetLease() {
	r.endLease()
	r.lease.promises = make(map[uint64]bool)
	r.lease.transferIndex = 0
}
