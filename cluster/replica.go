package cluster

import (
	"slices"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

// stepKind is one change of a group's membership. A group takes one at a time; the next is planned from what Raft then
// says, so nothing needs to be remembered across a crash.
type stepKind uint8

const (
	stepNone    stepKind = iota
	stepRecord           // group 0's record follows what Raft says
	stepAdd              // create an empty replica and add it as a learner
	stepPromote          // a learner that has caught up becomes a voter
	stepRemove           // a replica leaves
	stepRetire           // a replica that its node has lost is marked as retired
	stepDemote           // a voter of group 0 becomes a learner
)

var stepNames = [...]string{"none", "record", "add learner", "promote", "remove", "retire", "demote"}

func (k stepKind) String() string { return stepNames[k] }

type step struct {
	kind    stepKind
	replica Replica   // for add, promote, demote, remove and retire
	members []Replica // for record
}

// caughtUpEntries is how many entries a learner may be behind the commit index and still be promoted.
const caughtUpEntries = 64

// choice says whether a drive may get a replica, and how many replicas more it is taken to have.
type choice func(*Drive) (more int, ok bool)

// planUnformed returns the next step for group 0 of a cluster that has not formed. st is the group's status at its
// leader. After formation, groupPlan plans every group.
func planUnformed(v *View, st host.GroupStatus, may choice) step {
	g := v.Groups[0]
	actual := actualReplicas(g, st)
	if len(actual) == 0 {
		return step{} // the leader does not say: nothing may be concluded
	}
	if !slices.Equal(actual, g.Replicas) {
		return step{kind: stepRecord, members: actual}
	}
	if r, ok := removableRetired(actual, st); ok {
		return step{kind: stepRemove, replica: r}
	}
	return planGroup0(v, actual, st, may)
}

// actualReplicas is what Raft says, in the order of the record with new ones behind it, so that it is compared stably.
func actualReplicas(g *Group, st host.GroupStatus) []Replica {
	byID := make(map[uint64]host.Member, len(st.Members))
	for _, m := range st.Members {
		byID[m.Replica] = m
	}
	out := make([]Replica, 0, len(byID))
	for _, r := range g.Replicas {
		if m, ok := byID[r.ID]; ok {
			r.Learner = m.Learner
			out = append(out, r)
			delete(byID, r.ID)
		}
	}
	for _, id := range sortedKeys(byID) {
		m := byID[id]
		out = append(out, Replica{ID: id, Node: m.Node, Drive: host.ReplicaDrive(id), Learner: m.Learner})
	}
	return out
}

// removableRetired returns a retired replica that its group can do without. It leaves before its replacement is added,
// because its drive can hold only one replica of the group. A retired replica may still be running, so a committed removal
// proves nothing by itself: the voters that stay must have a responsive majority, and one of them must be sound and up to date.
func removableRetired(actual []Replica, st host.GroupStatus) (Replica, bool) {
	for _, r := range actual {
		if !r.Retired {
			continue
		}
		staying, responsive, sound := 0, 0, false
		for _, o := range actual {
			if o.Learner || o.ID == r.ID {
				continue
			}
			staying++
			if !slices.Contains(st.Silent, o.ID) {
				responsive++
				sound = sound || !o.Retired && (o.ID == st.Leader || caughtUp(st, o.ID))
			}
		}
		if r.Learner || sound && responsive > staying/2 {
			return r, true
		}
	}
	return Replica{}, false
}

func countVoters(replicas []Replica) int {
	n := 0
	for _, r := range replicas {
		if !r.Learner {
			n++
		}
	}
	return n
}

// holds reports whether one of the replicas is on the drive's current incarnation.
func holds(replicas []Replica, d *Drive) bool {
	return slices.ContainsFunc(replicas, func(r Replica) bool { return d.created(r.ID) })
}

func caughtUp(st host.GroupStatus, id uint64) bool {
	match, ok := st.Progress[id]
	return ok && match+caughtUpEntries >= st.Commit
}

// promotable reports whether a learner could vote now. In a quiet group, one that is down still counts as caught up.
// A responsive learner is silent only for a moment, which delays its promotion by one pass.
func promotable(st host.GroupStatus, id uint64) bool {
	return caughtUp(st, id) && !slices.Contains(st.Silent, id)
}

// planGroup0 gives every node a replica of group 0, on its first active drive, and makes the first of them voters. A node
// whose drives are all fenced keeps the replica it has: it would be blind without.
func planGroup0(v *View, actual []Replica, st host.GroupStatus, may choice) step {
	want := nodeVoters(v)
	good := 0
	var bad, promote *Replica
	for i := range actual {
		r := &actual[i]
		switch {
		case !fitGroup0(v, *r):
			if bad == nil || r.Learner {
				bad = r
			}
		case !r.Learner:
			good++
		case slices.ContainsFunc(actual, func(o Replica) bool { return o.Node == r.Node && !o.Learner && fitGroup0(v, o) }):
			// A second vote on one node would be lost with the first.
		case promotable(st, r.ID) && (promote == nil || r.Node < promote.Node):
			promote = r
		}
	}
	switch {
	case bad != nil && (bad.Learner || good >= want):
		return step{kind: stepRemove, replica: *bad}
	case good < want && promote != nil:
		return step{kind: stepPromote, replica: *promote}
	}
	served := map[ident.Node]bool{}
	for _, r := range actual {
		served[r.Node] = served[r.Node] || fitGroup0(v, r)
	}
	r, ok := group0Replica(v, may, func(d *Drive) bool { return !served[d.Node] && !holds(actual, d) })
	if !ok {
		return step{}
	}
	r.Learner = true
	return step{kind: stepAdd, replica: r}
}

// fitGroup0 is View.Fit, but a replica on a fenced drive may stay as long as its node has no drive to move it to.
func fitGroup0(v *View, r Replica) bool {
	if v.Fit(r) {
		return true
	}
	if d := v.driveOf(r); d == nil || d.State != DriveFenced {
		return false
	}
	_, other := Group0Replica(v, r.Node)
	return !other
}

// Group0Replica returns the replica of group 0 that a node is to get: on its first drive that may have one.
func Group0Replica(v *View, n ident.Node) (Replica, bool) {
	return group0Replica(v, func(*Drive) (int, bool) { return 0, true }, func(d *Drive) bool { return d.Node == n })
}

// group0Replica returns a new replica on the eligible drive that may prefers, and on the first of equals.
func group0Replica(v *View, may choice, eligible func(*Drive) bool) (Replica, bool) {
	var best *Drive
	least := 0
	for _, d := range v.Drives {
		if d.NoMeta || !eligible(d) || !v.Fit(replicaOn(d)) {
			continue
		}
		if more, _ := may(d); best == nil || more < least || more == least && d.ID < best.ID {
			best, least = d, more
		}
	}
	if best == nil {
		return Replica{}, false
	}
	return replicaOn(best), true
}

// memberNodes counts the members that have a drive, fenced ones included.
func memberNodes(v *View) int {
	with := map[ident.Node]bool{}
	for _, d := range v.Drives {
		if n := v.Nodes[d.Node]; d.State != DriveRemoved && n != nil && !n.Removed {
			with[d.Node] = true
		}
	}
	return len(with)
}

// readyToForm reports whether the expected nodes have drives and follow group 0: a node that joined and never started
// is not waited for silently, it keeps the cluster unformed.
func readyToForm(v *View, st host.GroupStatus) bool {
	if v.Formed || v.Expect == 0 {
		return false
	}
	if countVoters(v.Groups[0].Replicas) < nodeVoters(v) {
		return false // group 0 must be as safe as the other groups from the first write on
	}
	following := map[ident.Node]bool{}
	for _, id := range append(sortedKeys(st.Progress), st.Leader) {
		d := v.Drives[host.ReplicaDrive(id)]
		if d != nil && v.Fit(Replica{ID: id, Node: d.Node, Drive: d.ID}) && (id == st.Leader || caughtUp(st, id)) {
			following[d.Node] = true
		}
	}
	return len(following) >= v.Expect
}
