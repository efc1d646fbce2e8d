package cluster

import (
	"slices"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// RequiresRack reports whether a node needs a rack label to get shards or votes. From format level 5
// on, that is so once the members name two racks and every node that has slots has a label.
//
// A node without a label may stand in any rack, so its shards could exceed any rack's limit. The
// invariant is that a missing label never ends the requirement: such a node gets no slots, a label
// cannot be removed, and a replacement inherits one. Giving all nodes the same label ends it.
//
// Apply depends on the result, so the rule is part of the format.
func (v *View) RequiresRack() bool {
	if !v.Formed || v.Format < format.SafeGrowth {
		return false
	}
	labels := map[string]bool{}
	for _, n := range v.Nodes {
		if !n.Removed {
			labels[n.Rack] = true
		}
	}
	if len(labels)-btoi(labels[""]) < 2 {
		return false
	}
	unlabelled := func(id ident.Drive) bool { return v.Nodes[v.Drives[id].Node].Rack == "" }
	usesUnlabelled := func(p PG) bool { return slices.ContainsFunc(p.Drives, unlabelled) }
	return !labels[""] || !slices.ContainsFunc(v.PGs, usesUnlabelled)
}

func refuseEmptyRack() CommandResult {
	return refuse(oerr.PreconditionFailed, "set rack: the cluster uses racks; to stop that, give all nodes the same label")
}

// labelled narrows a match to the drives of nodes that do not wait for a label.
func (l *metaLayout) labelled(match func(*Drive) bool) func(*Drive) bool {
	return func(d *Drive) bool { return !l.unlabelled[d.Node] && match(d) }
}

// unlabelledNodes returns the nodes that need a label before they get votes. One that has voted since
// before labels were required is not among them, so that no group shrinks.
func unlabelledNodes(v *View) map[ident.Node]bool {
	if !v.RequiresRack() {
		return nil
	}
	nodes := map[ident.Node]bool{}
	for id, n := range v.Nodes {
		nodes[id] = n.Rack == ""
	}
	for _, g := range v.Groups {
		for _, r := range g.Replicas {
			nodes[r.Node] = nodes[r.Node] && r.Learner
		}
	}
	return nodes
}
