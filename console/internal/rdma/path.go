package rdma

import (
	"cmp"
	"slices"

	"objstore/admin"
)

// pathState is how large shards travel from one node to another. A higher value needs more attention.
type pathState int

const (
	pathRDMA     pathState = iota
	pathOff                // TCP, because both nodes have RDMA off
	pathUnknown            // a node does not respond
	pathDegraded           // RDMA, but a rail has failed
	pathTCP                // although at least one of the nodes has RDMA on
	pathFailing            // no RDMA, and OBJ_RDMA_FALLBACK=require forbids TCP
)

// Label names the state in the matrix.
func (s pathState) Label() string {
	return [...]string{"RDMA", "TCP", "Unknown", "RDMA, rail down", "TCP fallback", "Failing"}[s]
}

// Tone returns the state's CSS class.
func (s pathState) Tone() tone { return [...]tone{good, normal, unknown, warning, warning, bad}[s] }

// path is the state of a path, and the reason unless it is pathRDMA. It is comparable, so paths can be grouped by it.
type path struct {
	State pathState
	explanation
	Detail string // in the node's own words
}

const railFix prose = "Check the cable, the switch port and the address. The node uses the port again as soon as it works."

func pathBetween(from, to *node) path {
	switch {
	case from.silent() || to.silent():
		return path{State: pathUnknown, explanation: explanation{"A node does not respond.", "Start the node, or check its network."}}
	case from.internode == nil && to.internode == nil:
		// The verdict has the next step, which depends on the adapters of all nodes.
		return path{State: pathOff, explanation: explanation{Meaning: "RDMA between nodes is off."}}
	}
	p := rdmaPath(from, to)
	if p.State == pathTCP && from.requiresRDMA() {
		p.State = pathFailing
		p.Fix += " Until then, `OBJ_RDMA_FALLBACK=require` fails large shards; `allow` sends them over TCP."
	}
	return p
}

// rdmaPath is pathBetween for two nodes that respond, of which at least one has RDMA on.
func rdmaPath(from, to *node) path {
	ends, rails := []*node{from, to}, from.paths[to.ID]
	for _, n := range ends {
		switch {
		case n.internode == nil:
			return path{State: pathTCP, explanation: explanation{prosef("RDMA between nodes is off on %s.", n.Name),
				"Set `OBJ_RDMA_INTERNODE=on` there and restart the node."}}
		case n.allRailsDown():
			return railDown(pathTCP, n)
		}
	}
	state := pathTCP
	if slices.ContainsFunc(rails, func(r admin.RDMAPeer) bool { return r.Transport == "rdma" }) {
		state = pathDegraded
	}
	for _, n := range ends {
		if len(n.downRails) > 0 {
			return railDown(state, n)
		}
	}
	for _, r := range rails {
		spare := state == pathDegraded && r.State == "peer" && len(to.internode.Rails) < len(from.internode.Rails) // it has no partner
		if r.Transport != "rdma" && !spare {
			return path{state, explain(fallback, r.State), r.Why}
		}
	}
	if len(rails) == 0 {
		return path{State: pathTCP, explanation: explain(fallback, "connecting")}
	}
	return path{}
}

func railDown(state pathState, n *node) path {
	down := n.downRails
	if len(down) == 0 {
		return path{State: state, explanation: explain(fallback, "no_rail")}
	}
	var names []string
	for _, r := range down {
		names = append(names, r.Rail)
	}
	return path{state, explanation{prosef("RDMA is down on %s (%s).", n.Name, listNames(names, len(names))), railFix}, down[0].State}
}

// pathGroup is the paths that have the same state for the same reason.
type pathGroup struct {
	path
	Count    int
	examples []string
}

// Paths names the group's first paths.
func (g pathGroup) Paths() string { return listNames(g.examples, g.Count) }

// groupPaths returns the paths that are not pathRDMA, worst first.
func groupPaths(nodes []*node) []pathGroup {
	var groups []pathGroup
	index := map[path]int{}
	for _, from := range nodes {
		for _, to := range nodes {
			if from == to {
				continue
			}
			p := pathBetween(from, to)
			if p.State == pathRDMA {
				continue
			}
			if _, ok := index[p]; !ok {
				index[p], groups = len(groups), append(groups, pathGroup{path: p})
			}
			g := &groups[index[p]]
			g.Count++
			if g.Count <= maxNames {
				g.examples = append(g.examples, from.Name+"\u00a0→\u00a0"+to.Name)
			}
		}
	}
	slices.SortStableFunc(groups, func(a, b pathGroup) int { return cmp.Or(int(b.State-a.State), b.Count-a.Count) })
	return groups
}
