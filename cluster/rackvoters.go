package cluster

import (
	"slices"

	"objstore/internal/ident"
)

// racksNeedFiveVoters reports whether growing to seven voters would let reads survive fewer rack
// failures. In racks of five, two and one nodes, for example, five voters spread as 2+2+1, but seven
// leave a majority in the first rack. That matters only if the shards survive the rack's loss.
//
// The invariant is that a new node or an upgrade never trades one protection for another. So groups
// that already have seven voters keep them.
func (l *metaLayout) racksNeedFiveVoters() bool {
	if !l.racks || l.hasSevenVoters() {
		return false
	}
	racks := l.rackOrder()
	if len(racks) == 0 {
		return false
	}
	survives := func(count, spare int) int {
		held := map[any]int{}
		for i := range count {
			held[racks[i%len(racks)]]++
		}
		return mayLose(held, spare)
	}
	shards := survives(l.profile.N(), int(l.profile.M))
	return survives(maxVoters, maxVoters/2) < min(shards, survives(mediumVoters, mediumVoters/2))
}

// hasSevenVoters reports whether a metadata group has seven voters. Draining ones do not count,
// because a smaller group has them beside their replacements.
func (l *metaLayout) hasSevenVoters() bool {
	for id, g := range l.v.Groups {
		voters := 0
		for _, r := range g.Replicas {
			voters += btoi(!r.Learner && l.v.Drives[r.Drive].Mode != ModeDrain)
		}
		if id != 0 && voters >= maxVoters {
			return true
		}
	}
	return false
}

// rackOrder returns the rack of each node that takes data, in the order of an even spread: one node
// of every rack, then a second one, and so on.
func (l *metaLayout) rackOrder() []string {
	nodes := map[ident.Node]bool{}
	for _, d := range l.v.Drives {
		if d.State != DriveRemoved && d.Mode == ModeIn {
			nodes[d.Node] = true
		}
	}
	rounds := make([][]string, len(nodes))
	size := map[string]int{}
	for _, id := range sortedKeys(nodes) {
		rack := l.v.Nodes[id].Rack
		rounds[size[rack]] = append(rounds[size[rack]], rack)
		size[rack]++
	}
	return slices.Concat(rounds...)
}
