package client

import (
	"cmp"
	"slices"
)

// route is one operation's progress through the nodes.
//
// Waiting for an overloaded node is wasteful beside an idle one, so a SlowDown postpones the node
// while an untried healthy one exists. That one may turn out to be down, so a postponed node can be
// picked again, and is then retried. A node whose writes do not arrive is postponed too.
type route struct {
	retries   int     // after SlowDown; also the most nodes that are postponed
	tried     []*node // never picked again
	postponed []*node

	failedRails []*adapter
}

// The ranks of a node for one operation, best first.
const (
	rankHealthy = iota
	rankPostponed
	rankAvoided
)

// rankLocked needs nodeSet.mu.
func (r *route) rankLocked(n *node) int {
	switch {
	case slices.Contains(r.postponed, n):
		return rankPostponed
	case n.status.Avoided:
		return rankAvoided
	}
	return rankHealthy
}

func (r *route) prefersLocked(n, other *node) bool {
	return cmp.Or(r.rankLocked(n)-r.rankLocked(other), n.running-other.running) < 0
}

// postpone reports whether to leave the current node for now, and if so moves it from tried to
// postponed.
func (s *nodeSet) postpone(r *route) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	usable := func(n *node) bool { return r.rankLocked(n) == rankHealthy && !slices.Contains(r.tried, n) }
	if len(r.postponed) >= r.retries || !slices.ContainsFunc(s.mu.nodes, usable) {
		return false
	}
	last := len(r.tried) - 1
	r.tried, r.postponed = r.tried[:last], append(r.postponed, r.tried[last])
	return true
}
