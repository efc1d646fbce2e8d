package cluster

import (
	"math"
	"slices"

	"objstore/erasure"
	"objstore/internal/base/plural"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	minSafeVoters = 3 // the smallest group that survives a failure; a drain never takes a group below it
	mediumVoters  = 5 // the largest group whose voters may share a node
	maxVoters     = 7 // the largest result of ReplicationFactorAt
)

// metaLayout is what a formed cluster's map asks of the Raft groups.
type metaLayout struct {
	v       *View
	profile erasure.Profile // the one with the most parity
	// byDrive means that the cluster began as a single node. Its failure domains are drives, so that growth never makes
	// it less safe. Voters share a node only while there are too few nodes.
	byDrive bool
	racks   bool // every node that takes data has a rack
	nodes   int  // that take data, or would if they were up

	unlabelled map[ident.Node]bool // see unlabelledNodes
	racksFirst bool                // voters keep sharing nodes for the sake of racks; see rackvoters.go

	voters, voters0 int // wanted in a metadata group and in group 0
	minVoters       int // that a drain must leave

	nodeLoad  map[ident.Node]int // replicas of metadata groups, with learners
	driveLoad map[ident.Drive]int
	dataLoad  map[ident.Drive]DriveLoad // nil until inService needs it
}

func newMetaLayout(v *View) *metaLayout {
	l := &metaLayout{v: v, profile: v.Profile, racks: hasRacks(v), nodeLoad: map[ident.Node]int{}, driveLoad: map[ident.Drive]int{}}
	for pg := range v.LivePGs() {
		if p := pg.Profile; p.M > l.profile.M {
			l.profile = p
		}
	}
	l.byDrive = v.Expect == 1
	for id, g := range v.Groups {
		if id == 0 {
			continue
		}
		l.byDrive = l.byDrive && !slices.ContainsFunc(g.Founders, func(r Replica) bool { return r.Node != g.Founders[0].Node })
		for _, r := range g.Replicas {
			l.nodeLoad[r.Node]++
			l.driveLoad[r.Drive]++
		}
	}
	// Drives that are down count, so that only the operator shrinks a group.
	in := func(d *Drive) bool { return d.Mode == ModeIn }
	l.unlabelled = unlabelledNodes(v)
	l.nodes = countNodes(v, l.labelled(in))
	l.racksFirst = l.needsSharedNodes()
	l.minVoters = min(minSafeVoters, l.votersFor(l.inService))
	l.voters = max(l.minVoters, l.votersFor(in))
	l.voters0 = max(l.voters, l.votersFor(func(d *Drive) bool { return d.Mode != ModeDrain }))
	return l
}

// inService reports whether a drive takes data, or is draining and still has shards or replicas of metadata groups.
// A standby drive does not enter service by being drained.
func (l *metaLayout) inService(d *Drive) bool {
	if d.Mode != ModeDrain {
		return d.Mode == ModeIn
	}
	if l.dataLoad == nil {
		l.dataLoad = l.v.Loads()
	}
	return l.driveLoad[d.ID] > 0 || l.dataLoad[d.ID] != DriveLoad{}
}

// nodeLimit returns how many of a group's voters one node may have when this many nodes take data. Nodes that are down
// count, so an outage never concentrates votes on the others.
func (l *metaLayout) nodeLimit(voters, nodes int) int {
	switch {
	case !l.byDrive:
		return 1
	case nodes < minSafeVoters:
		return math.MaxInt // the group depends on one node anyway
	case l.racksFirst:
		return mediumVoters / 2
	}
	return (voters + nodes - 1) / nodes
}

// votersFor returns the size of a group on the matching drives. Two voters stop when either is down, so a cluster
// whose data has no parity keeps one.
func (l *metaLayout) votersFor(match func(*Drive) bool) int {
	match = l.labelled(match)
	domains := l.domains(match)
	if domains <= 2 && l.profile.M == 0 {
		return 1
	}
	voters := groupSize(l.v.Format, domains, countNodes(l.v, match), l.profile)
	return max(1, l.rackSafeSize(voters))
}

// domains counts the failure domains that have a matching drive.
func (l *metaLayout) domains(match func(*Drive) bool) int {
	limit := l.nodeLimit(mediumVoters, min(countNodes(l.v, match), minSafeVoters))
	return l.countDrives(func(ident.Node) int { return limit }, match)
}

// countDrives counts the matching drives, up to a limit for each node.
func (l *metaLayout) countDrives(limit func(ident.Node) int, match func(*Drive) bool) int {
	drives := map[ident.Node]int{}
	for _, d := range l.v.Drives {
		if d.State != DriveRemoved && match(d) {
			drives[d.Node]++
		}
	}
	total := 0
	for node, n := range drives {
		total += min(n, limit(node))
	}
	return total
}

// countNodes counts the members that have a matching drive.
func countNodes(v *View, match func(*Drive) bool) int {
	nodes := map[ident.Node]bool{}
	for _, d := range v.Drives {
		if d.State != DriveRemoved && match(d) {
			nodes[d.Node] = true
		}
	}
	return len(nodes)
}

// hasRacks reports whether every node that takes data has a rack.
func hasRacks(v *View) bool {
	for _, d := range v.Drives {
		if d.State != DriveRemoved && d.Mode == ModeIn && v.Nodes[d.Node].Rack == "" {
			return v.RequiresRack() // then this node takes none
		}
	}
	return true
}

// KeepsMetadata reports whether replicas, votes and leaders may stay on the drive.
func (d *Drive) KeepsMetadata() bool { return !d.Failed() && d.Mode != ModeDrain }

// ReplicasOn counts the metadata replicas and group 0 votes that are still on the drives. A learner of group 0 does not
// count, because every member keeps one. Remove a drained drive or node when this is 0.
func (v *View) ReplicasOn(drives []ident.Drive) int {
	n := 0
	for id, g := range v.Groups {
		for _, r := range g.Replicas {
			if slices.Contains(drives, r.Drive) && (id != 0 || !r.Learner) {
				n++
			}
		}
	}
	return n
}

// VotersOn counts the votes that are still on the drives. Only they keep a drive from being removed.
// A learner joins its group before the map records it, so one can appear on a drive whose drain has
// finished. It is never promoted, and its group does not need it.
func (v *View) VotersOn(drives []ident.Drive) int {
	n := 0
	for _, g := range v.Groups {
		for _, r := range g.Replicas {
			n += btoi(!r.Learner && slices.Contains(drives, r.Drive))
		}
	}
	return n
}

// CheckMetadataDrain reports whether the metadata groups can do without the drives, in addition to those that are already
// draining. For a node, pass all its drives. Call it before a drain or a removal; the drives may already be in ModeDrain.
// The error is oerr.PreconditionFailed with the reason and the fix.
func (v *View) CheckMetadataDrain(drives []ident.Drive) error {
	const op = "cluster.drain"
	if !v.Formed {
		return oerr.Errorf(op, oerr.PreconditionFailed, "the cluster has not formed yet")
	}
	l := newMetaLayout(v)
	stays := l.labelled(func(d *Drive) bool { return d.Mode != ModeDrain && !slices.Contains(drives, d.ID) })
	unit := unitNode
	if l.byDrive {
		unit = unitDrive
	}
	if left := l.domains(stays); left < l.minVoters {
		return oerr.Errorf(op, oerr.PreconditionFailed, "metadata needs %s, but %d would remain: add a %s first", plural.Count(l.minVoters, unit), left, unit)
	}
	if !slices.ContainsFunc(drives, func(id ident.Drive) bool { return v.Drives[id] != nil && !v.Drives[id].Failed() }) {
		return nil // they protect nothing any more
	}
	if left := countNodes(v, stays); left < minSafeVoters && countNodes(v, l.labelled(l.inService)) >= minSafeVoters {
		return oerr.Errorf(op, oerr.PreconditionFailed, "metadata needs %d nodes to survive the loss of one, but %d would remain: add a node first", minSafeVoters, left)
	}
	want := max(l.minVoters, l.votersFor(stays))
	limit := l.nodeLimit(want, countNodes(v, func(d *Drive) bool { return stays(d) && d.Mode == ModeIn }))
	if limit == 1 {
		unit = unitNode
	}
	if left := l.countDrives(func(ident.Node) int { return limit }, func(d *Drive) bool { return stays(d) && !d.Failed() }); left < want {
		return oerr.Errorf(op, oerr.PreconditionFailed, "metadata needs %s, but only %d that work would remain: repair or remove the failed ones first, or add a %s",
			plural.Count(want, unit), left, unit)
	}
	return nil
}
