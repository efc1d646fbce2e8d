package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

const (
	maxMovingGroups  = 4                // no balance move starts while this many groups are changing
	maxBalanceSearch = 32               // groups in which one pass looks for a balance move
	stalledAfter     = 30 * time.Second // a replica that is silent for this long is given up, if its group can do without it
	auditInterval    = time.Minute      // between comparisons of a quiet group's record with Raft
)

// groupWatch is what the controller has seen of a group during this leadership.
type groupWatch struct {
	quietAt     time.Time            // when Raft last agreed with the record and needed no step; zero after a step
	silentSince map[uint64]time.Time // by replica
	members     []Replica            // as Raft last listed them; the record lacks a new learner for one more pass
}

// balanceSearch is the progress of the search for a balance move since the map or the number of live nodes last changed.
type balanceSearch struct {
	index     uint64
	liveNodes int
	started   time.Time
	fruitless int // groups in a row that had no move
}

// followLayout makes the groups follow the map. It takes one step for each of a few groups, and then
// starts at most one balance move.
func (c *Controller) followLayout(ctx context.Context, v *View) {
	l := newMetaLayout(v)
	ids := sortedKeys(v.Groups)
	now := c.cfg.Now()
	start := int(c.next)
	visited := 0
	moving := 0
	busy := map[ident.Node]bool{}
	for i := range ids {
		at := (start + i) % len(ids)
		g := v.Groups[ids[at]]
		w := c.watch(g.ID)
		changing := w.quietAt.IsZero() || (g.ID != 0 && (countVoters(g.Replicas) != len(g.Replicas) || c.assumedPlan(l, g).next().kind != stepNone))
		if g.ID == 0 || (visited < maxGroupsPass && (changing || len(g.Replicas) > l.voters || now.Sub(w.quietAt) >= auditInterval)) {
			c.visitGroup(ctx, l, g, nil)
			visited += btoi(g.ID != 0)
			if visited == maxGroupsPass && g.ID != 0 {
				c.next = ident.Group(at + 1)
			}
		}
		if g.ID != 0 && (changing || w.quietAt.IsZero()) {
			moving++
			for _, r := range slices.Concat(g.Replicas, w.members) {
				busy[r.Node] = true
			}
		}
	}
	if l.balancing() && moving < maxMovingGroups && !c.startBalanceMove(ctx, l, ids[1:], busy) && moving == 0 {
		c.spreadLeaders(ctx, l)
	}
}

func (c *Controller) watch(g ident.Group) *groupWatch {
	if c.watches[g] == nil {
		c.watches[g] = &groupWatch{silentSince: map[uint64]time.Time{}}
	}
	return c.watches[g]
}

// assumedPlan plans without asking the group's leader. It assumes that the replicas of live nodes are up to date.
func (c *Controller) assumedPlan(l *metaLayout, g *Group) *groupPlan {
	st := host.GroupStatus{Progress: map[uint64]uint64{}}
	down := func(r Replica) bool { return !c.cfg.Alive(r.Node) }
	for _, r := range g.Replicas {
		st.Progress[r.ID] = 0
		if down(r) {
			st.Silent = append(st.Silent, r.ID)
		}
	}
	return l.plan(g, st, c.choice(g.ID), down)
}

// visitGroup asks a group's leader for its status and takes the next step. If busy is not nil, that may be a balance move.
func (c *Controller) visitGroup(ctx context.Context, l *metaLayout, g *Group, busy map[ident.Node]bool) {
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	w := c.watch(g.ID)
	w.quietAt = time.Time{}
	st, ok := c.groupStatus(ctx, g)
	actual := actualReplicas(g, st)
	if !ok || len(actual) == 0 {
		return
	}
	w.members = actual
	if !slices.Equal(actual, g.Replicas) {
		c.takeStep(ctx, l.v, g.ID, step{kind: stepRecord, members: actual})
		return
	}
	now := c.cfg.Now()
	maps.DeleteFunc(w.silentSince, func(id uint64, _ time.Time) bool { return !slices.Contains(st.Silent, id) })
	for _, id := range st.Silent {
		if _, ok := w.silentSince[id]; !ok {
			w.silentSince[id] = now
		}
	}
	stalled := func(r Replica) bool {
		since, silent := w.silentSince[r.ID]
		return silent && (now.Sub(since) >= stalledAfter || !c.cfg.Alive(r.Node))
	}
	p := l.plan(g, st, c.choice(g.ID), stalled)
	s := p.next()
	switch {
	case s.kind == stepNone && g.ID == 0:
		s = c.blindNode(ctx, l.v, st)
	case s.kind == stepNone && busy != nil:
		s, _ = p.balanceStep(busy)
	case s.kind == stepRemove && s.replica.Learner && stalled(s.replica) && !s.replica.Retired && len(c.refused) < maxRefused:
		c.refused[refusal{g.ID, s.replica.Drive}] = now
	}
	if s.kind != stepNone {
		c.takeStep(ctx, l.v, g.ID, s)
		return
	}
	w.quietAt = now
	if g.ID != 0 && len(g.Replicas) == l.voters && len(p.staying) == l.voters {
		clear(w.silentSince) // the next visit is too far away to continue these observations
	}
}

// startBalanceMove starts the best move that it finds among the next groups. Moves that run at the same time have no node
// in common, so each lowers the imbalance by what it was planned to. It reports whether it found one.
// After a full round without a move, it rests until something changes or auditInterval has passed.
func (c *Controller) startBalanceMove(ctx context.Context, l *metaLayout, ids []ident.Group, busy map[ident.Node]bool) bool {
	now, live := c.cfg.Now(), 0
	for id := range l.v.Nodes {
		live += btoi(c.cfg.Alive(id))
	}
	if s := c.search; s.index != l.v.Index || s.liveNodes != live || now.Sub(s.started) >= auditInterval {
		c.search = balanceSearch{index: l.v.Index, liveNodes: live, started: now}
	}
	if c.search.fruitless >= len(ids) {
		return false
	}
	var best *Group
	var most []int
	for range min(len(ids), maxBalanceSearch) {
		c.nextBalance = (c.nextBalance + 1) % len(ids)
		g := l.v.Groups[ids[c.nextBalance]]
		if _, gain := c.assumedPlan(l, g).balanceStep(busy); slices.Compare(gain, most) > 0 {
			best, most = g, gain
		}
	}
	c.search.fruitless += maxBalanceSearch
	if best != nil || len(busy) > 0 {
		c.search.fruitless = 0
	}
	if best != nil {
		c.visitGroup(ctx, l, best, busy)
	}
	return best != nil
}

// spreadLeaders changes the preferred leader of one group. The group's present leader then hands over by itself.
func (c *Controller) spreadLeaders(ctx context.Context, l *metaLayout) {
	g, order := l.leaderChange(func(r Replica) bool { return c.cfg.Alive(r.Node) && l.v.Drives[r.Drive].DownSince == 0 })
	if order == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	_, err := Exec(ctx, c.cfg.Source, &Command{Op: OpSetReplicas, Group: g, Replicas: order})
	c.report("replica", err, "group %d: prefer %#x as leader", g, order[0].ID)
}
