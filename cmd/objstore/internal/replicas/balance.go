package replicas

import (
	"context"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/retry"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

const (
	balanceCheck    = time.Second
	balanceInterval = 20 * time.Second // between two transfers that only spread the load
	transferTimeout = 2 * time.Second
	balanceLag      = 16 // entries by which a new leader may be behind
)

// Balance moves leadership off drives that are not active, and back to each group's preferred replica, until ctx ends.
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

// nextLeader returns the replica that should take over from s, or 0. The transfer is urgent if s is on an unusable drive.
func nextLeader(v *cluster.View, s *host.GroupStatus, alive func(ident.Node) bool) (to uint64, urgent bool) {
	g := v.Groups[s.Group]
	if s.Group == 0 || s.Leader != s.Replica || g == nil || len(g.Replicas) == 0 {
		return 0, false
	}
	if !onActiveDrive(v, s.Replica) {
		return bestSuccessor(v, s), true
	}
	r := g.Replicas[0]
	if r.ID == s.Replica || r.Learner || r.Retired || !alive(r.Node) || !onActiveDrive(v, r.ID) || s.Progress[r.ID]+balanceLag < s.Commit {
		return 0, false
	}
	return r.ID, false
}

// bestSuccessor returns the responsive voter on an active drive that has most of the log of leader s, or 0.
func bestSuccessor(v *cluster.View, s *host.GroupStatus) uint64 {
	var best uint64
	for _, m := range s.Members {
		if m.Replica == s.Replica || m.Learner || slices.Contains(s.Silent, m.Replica) || !onActiveDrive(v, m.Replica) {
			continue
		}
		if best == 0 || s.Progress[m.Replica] > s.Progress[best] {
			best = m.Replica
		}
	}
	return best
}

// onActiveDrive reports whether a replica's drive is active and has not been replaced.
func onActiveDrive(v *cluster.View, id uint64) bool {
	d := v.Drives[host.ReplicaDrive(id)]
	return d != nil && d.State == cluster.DriveActive && d.Incarnation == host.ReplicaIncarnation(id)
}
