package cluster

import (
	"context"
	"time"
)

const (
	restAfter    = 10 * time.Second // without a change of group 0 or a minimum epoch to raise
	restInterval = time.Second      // between two passes at rest
)

// activity is what Controller.resting knows of earlier passes.
type activity struct {
	index    uint64 // of the last pass's view
	passedAt time.Time
	busyAt   time.Time
}

func (a *activity) notePass(v *View, now time.Time) {
	if v.Index != a.index {
		a.busyAt = now
	}
	a.index, a.passedAt = v.Index, now
}

// resting reports whether Run may skip a pass. It asks no other node.
//
// Each pass confirms the leadership with the voters of group 0, and in an idle cluster that takes
// about as many messages as the group's heartbeats. A healthy cluster in which nothing changes
// therefore gets only one pass in each restInterval.
//
// Invariant: no pass is skipped after a change of group 0, while a node or one of that group's
// members is silent, or while a bucket or a metadata group is changing.
func (c *Controller) resting(ctx context.Context) bool {
	v := c.cfg.Source.View()
	now := c.cfg.Now()
	last := c.activity
	if now.Sub(last.passedAt)+c.cfg.Interval/2 >= restInterval || now.Sub(last.busyAt) < restAfter ||
		v.Index != last.index || len(c.halfDone) > 0 || !c.cfg.Leading() {
		return false
	}
	for id, n := range v.Nodes {
		if !n.Removed && !c.cfg.Alive(id) {
			return false
		}
	}
	for id, g := range v.Groups {
		w := c.watches[id]
		if w == nil || now.Sub(w.quietAt) >= auditInterval || len(w.silentSince) > 0 ||
			(id != 0 && countVoters(g.Replicas) != len(g.Replicas)) {
			return false
		}
	}
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	st, err := c.cfg.Replicas.Status(ctx, 0) // this node is the leader
	return err == nil && len(st.Silent) == 0
}
