package cluster

import (
	"cmp"
	"slices"

	"objstore/internal/ident"
)

// More voters, or voters on more nodes, can survive fewer rack failures. In racks of five, two and one
// nodes, five voters spread as 2+2+1, but seven leave a majority in the first rack. That matters only
// if the shards survive the rack's loss.
//
// The invariant is that a new node or an upgrade never trades one protection for another. So groups
// keep their size, and their shared nodes, until the other racks have grown too. They never shrink
// for the sake of racks.

// rackSafeSize returns the largest group size, up to voters, that survives as many rack failures as
// the present size does.
func (l *metaLayout) rackSafeSize(voters int) int {
	if !l.racks {
		return voters
	}
	present := l.presentSize()
	for voters > present && l.losesRacks(voters, l.votersSurvive(present, l.racksFirst)) {
		voters -= 2
	}
	return voters
}

// needsSharedNodes reports whether five voters that share nodes survive more rack failures than they
// would on separate nodes.
func (l *metaLayout) needsSharedNodes() bool {
	if !l.racks || !l.byDrive {
		return false
	}
	survived := 0
	for _, g := range l.v.Groups {
		if countVoters(g.Replicas) != mediumVoters {
			continue
		}
		votes := map[any]int{}
		for _, r := range g.Replicas {
			votes[l.v.Nodes[r.Node].Rack] += btoi(!r.Learner)
		}
		survived = max(survived, mayLose(votes, mediumVoters/2))
	}
	return l.losesRacks(mediumVoters, survived)
}

// losesRacks reports whether this many voters, on as many nodes as possible, survive fewer rack
// failures than both the groups did before and the shards can.
func (l *metaLayout) losesRacks(voters, before int) bool {
	after := l.votersSurvive(voters, false)
	if after >= before {
		return false
	}
	perNode := 1
	if l.byDrive {
		perNode = toleranceOf(l.v, unitNode).shards
	}
	return after < mayLose(l.deal(l.profile.N(), perNode, true), int(l.profile.M))
}

// votersSurvive returns how many rack failures a well spread group of this size survives.
func (l *metaLayout) votersSurvive(voters int, racksFirst bool) int {
	return mayLose(l.deal(voters, 1+btoi(l.byDrive), racksFirst), voters/2)
}

// presentSize returns the size of the largest metadata group, rounded down to a regular size.
// Draining voters do not count, because a smaller group has them beside their replacements.
func (l *metaLayout) presentSize() int {
	size := minSafeVoters
	for id, g := range l.v.Groups {
		voters := 0
		for _, r := range g.Replicas {
			voters += btoi(!r.Learner && l.v.Drives[r.Drive].Mode != ModeDrain)
		}
		if id != 0 {
			size = max(size, voters-1+voters%2)
		}
	}
	return size
}

// deal spreads voters or shards over the drives that take data, and counts them by rack. Each goes to
// the emptiest node and then the emptiest rack, or the other way round.
func (l *metaLayout) deal(count, perNode int, racksFirst bool) map[any]int {
	room, onNode := map[ident.Node]int{}, map[ident.Node]int{}
	for _, d := range l.v.Drives {
		if d.State != DriveRemoved && d.Mode == ModeIn && !l.unlabelled[d.Node] {
			room[d.Node] = min(room[d.Node]+1, perNode)
		}
	}
	inRack, nodes := map[any]int{}, sortedKeys(room)
	for ; count > 0 && len(nodes) > 0; count-- {
		best := slices.MinFunc(nodes, func(a, b ident.Node) int {
			byRack := inRack[l.v.Nodes[a].Rack] - inRack[l.v.Nodes[b].Rack]
			return cmp.Or(byRack*btoi(racksFirst), onNode[a]-onNode[b], byRack)
		})
		onNode[best]++
		inRack[l.v.Nodes[best].Rack]++
		nodes = slices.DeleteFunc(nodes, func(n ident.Node) bool { return onNode[n] == room[n] })
	}
	return inRack
}

// rackFull reports whether one more voter on the node would give its rack half of a group's votes.
// A new voter is promoted before the old one leaves, so a move within the first of racks with 3+2+2
// votes passes through 4+2+2, which does not survive that rack's loss. A move through 3+3+2 does.
func (l *metaLayout) rackFull(members []Replica, n ident.Node) bool {
	if !l.racks {
		return false
	}
	votes := 0
	for _, r := range members {
		votes += btoi(!r.Learner && l.v.Nodes[r.Node].Rack == l.v.Nodes[n].Rack)
	}
	return votes >= countVoters(members)/2
}

// joinCost is the crowding of a new voter. Ties go to a rack that is not full.
func (p *groupPlan) joinCost(r Replica) []int {
	return append(p.crowding(p.staying, r), btoi(p.rackFull(p.members, r.Node)))
}

// needlessRisk reports whether a move enters a full rack only to even out load, although the node
// could join another group instead.
func (p *groupPlan) needlessRisk(r Replica, gain []int) bool {
	if gain[0] > 0 || gain[1] > 0 || !p.rackFull(p.members, r.Node) {
		return false
	}
	for id, g := range p.v.Groups {
		if id != 0 && votesOn(g.Replicas, r.Node) == 0 && !p.rackFull(g.Replicas, r.Node) {
			return true
		}
	}
	return false
}
