package replicas

import (
	"cmp"
	"context"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

const (
	balanceCheck    = time.Second
	balanceInterval = 20 * time.Second // between two transfers that only spread the load
	cutOffInterval  = 10 * time.Second // between two transfers of one group by a node that is cut off
	transferTimeout = 2 * time.Second
	balanceLag      = 16   // entries by which a new leader may be behind
	fullLeaderLag   = 4096 // the same when the leader's drive is full; a transfer blocks writes until the successor has caught up
)

// Hints is what this node believes of other nodes and drives. The functions must not block.
type Hints struct {
	Alive   func(ident.Node) bool
	Severed func(ident.Node) bool              // calls to or from the node fail
	Slow    func(ident.Node, ident.Drive) bool // the drive or its node is set aside, or the node's clock is far off
}

// cutOff reports whether most members cannot exchange calls with this node. Raft does not notice
// that as long as its small heartbeats pass, as they do with a wrong MTU. The message that hands a
// group over is small too. If even that is lost, so are the heartbeats, and the group holds an election.
func (h Hints) cutOff(v *cluster.View) bool {
	var severed, members int
	for id, n := range v.Nodes {
		if !n.Removed {
			members++
			if h.Severed(id) {
				severed++
			}
		}
	}
	return 2*severed > members
}

// fit reports whether a replica is a good place for a leader.
func (h Hints) fit(node ident.Node, replica uint64) bool {
	return !h.Severed(node) && !h.Slow(node, host.ReplicaDrive(replica))
}

// Balance moves leadership off drives that have failed, are draining, full or slow, and off this node
// while it is cut off. It moves it back to each group's preferred replica. It runs until ctx ends.
func (h *Hosts) Balance(ctx context.Context, source cluster.Source, hints Hints) {
	var last time.Time
	gaveWay := map[ident.Group]time.Time{} // if all nodes are cut off, leadership must not spin
	for retry.Pause(ctx, cadence.Align(balanceCheck)) {
		v, due := source.View(), time.Since(last) >= balanceInterval
		cutOff := hints.cutOff(v)
		for _, d := range h.drives() {
			for _, s := range d.Status() {
				mayGiveWay := cutOff && time.Since(gaveWay[s.Group]) >= cutOffInterval
				to, urgent := nextLeader(v, &s, hints, mayGiveWay)
				if to == 0 || (!urgent && !due) {
					continue
				}
				transfer, cancel := context.WithTimeout(ctx, transferTimeout)
				err := d.TransferLeadership(transfer, s.Group, to)
				cancel()
				if mayGiveWay {
					gaveWay[s.Group] = time.Now()
				}
				if !urgent && err == nil {
					due, last = false, time.Now()
				}
			}
		}
	}
}

// nextLeader returns the replica that should take over from s, or 0. The transfer is urgent unless it
// only spreads the load. Room counts for more than speed, so that the two rules never undo each other.
func nextLeader(v *cluster.View, s *host.GroupStatus, hints Hints, cutOff bool) (to uint64, urgent bool) {
	g := v.Groups[s.Group]
	if s.Leader != s.Replica || g == nil || len(g.Replicas) == 0 {
		return 0, false
	}
	if cutOff { // the majority is among the nodes that this one cannot call
		if to := bestSuccessor(v, s, func(node ident.Node, _ uint64) bool { return hints.Severed(node) }); to != 0 {
			return to, true
		}
	}
	caughtUp := func(to uint64) bool { return to != 0 && s.Progress[to]+fullLeaderLag >= s.Commit }
	fit := bestSuccessor(v, s, hints.fit)
	if hints.Slow(s.LeaderOn, host.ReplicaDrive(s.Replica)) && caughtUp(fit) && s.Full[fit] <= s.Full[s.Replica] {
		return fit, true
	}
	reachable := bestSuccessor(v, s, func(node ident.Node, _ uint64) bool { return !hints.Severed(node) })
	if !mayLead(v, s.Replica) {
		return cmp.Or(fit, reachable), true
	}
	if caughtUp(reachable) && s.Full[reachable] < s.Full[s.Replica] {
		return reachable, true
	}
	r := g.Replicas[0]
	if s.Full[r.ID] > s.Full[s.Replica] || !hints.Alive(r.Node) || !hints.fit(r.Node, r.ID) {
		return 0, false
	}
	if s.Group == 0 || r.ID == s.Replica || r.Learner || r.Retired || !mayLead(v, r.ID) || s.Progress[r.ID]+balanceLag < s.Commit {
		return 0, false
	}
	return r.ID, false
}

// bestSuccessor returns the eligible, responsive voter on a usable drive that has most room, and then most of the log of leader s, or 0.
func bestSuccessor(v *cluster.View, s *host.GroupStatus, eligible func(ident.Node, uint64) bool) uint64 {
	var best uint64
	for _, m := range s.Members {
		if m.Replica == s.Replica || m.Learner || slices.Contains(s.Silent, m.Replica) || !mayLead(v, m.Replica) || !eligible(m.Node, m.Replica) {
			continue
		}
		if best == 0 || cmp.Or(cmp.Compare(s.Full[best], s.Full[m.Replica]), cmp.Compare(s.Progress[m.Replica], s.Progress[best])) > 0 {
			best = m.Replica
		}
	}
	return best
}

// mayLead reports whether a replica's drive is active, is neither out nor draining, and has not been replaced.
func mayLead(v *cluster.View, id uint64) bool {
	d := v.Drives[host.ReplicaDrive(id)]
	return d != nil && d.KeepsMetadata() && d.Incarnation == host.ReplicaIncarnation(id)
}
