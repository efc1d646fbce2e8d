package replicas

import (
	"cmp"
	"context"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/retry"
	"objstore/metadata/host"
)

const (
	balanceCheck    = time.Second
	balanceInterval = 20 * time.Second // between two transfers that only spread the load
	transferTimeout = 2 * time.Second
	balanceLag      = 16   // entries by which a new leader may be behind
	fullLeaderLag   = 4096 // the same when the leader's drive is full; a transfer blocks writes until the successor has caught up
)

// Balance moves leadership off drives that have failed, are draining or are full, and back to each group's preferred replica, until ctx ends.
func (h *Hosts) Balance(ctx context.Context, source cluster.Source, alive func(ident.Node) bool) {
	var last time.Time
	for retry.Pause(ctx, balanceCheck) {
		v, due := source.View(), time.Since(last) >= balanceInterval
		for _, d := range h.drives() {
			for _, s := range d.Status() {
				to, urgent := nextLeader(v, &s, alive)
				if to == 0 || !urgent && !due {
					continue
				}
				transfer, cancel := context.WithTimeout(ctx, transferTimeout)
				err := d.TransferLeadership(transfer, s.Group, to)
				cancel()
				if !urgent && err == nil {
					due, last = false, time.Now()
				}
			}
		}
	}
}

// nextLeader returns the replica that should take over from s, or 0. The transfer is urgent if s is on an unusable drive,
// or on one that is fuller than another voter's.
func nextLeader(v *cluster.View, s *host.GroupStatus, alive func(ident.Node) bool) (to uint64, urgent bool) {
	g := v.Groups[s.Group]
	if s.Group == 0 && v.Format < format.Moves || s.Leader != s.Replica || g == nil || len(g.Replicas) == 0 {
		return 0, false
	}
	if !mayLead(v, s.Replica) {
		return bestSuccessor(v, s), true
	}
	if to := bestSuccessor(v, s); to != 0 && s.Full[to] < s.Full[s.Replica] && s.Progress[to]+fullLeaderLag >= s.Commit {
		return to, true
	}
	r := g.Replicas[0]
	if s.Full[r.ID] > s.Full[s.Replica] {
		return 0, false
	}
	if s.Group == 0 || r.ID == s.Replica || r.Learner || r.Retired || !alive(r.Node) || !mayLead(v, r.ID) || s.Progress[r.ID]+balanceLag < s.Commit {
		return 0, false
	}
	return r.ID, false
}

// bestSuccessor returns the responsive voter on a usable drive that has most room, and then most of the log of leader s, or 0.
func bestSuccessor(v *cluster.View, s *host.GroupStatus) uint64 {
	var best uint64
	for _, m := range s.Members {
		if m.Replica == s.Replica || m.Learner || slices.Contains(s.Silent, m.Replica) || !mayLead(v, m.Replica) {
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
