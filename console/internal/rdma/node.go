package rdma

import (
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/ident"
)

// node is what the admin API says about one node.
type node struct {
	admin.NodeInfo
	internode *admin.RDMAInfo    // nil if RDMA between nodes is off, or the node did not answer
	s3        *admin.S3RDMAInfo  // nil if unknown
	traffic   *admin.NodeTraffic // nil if unknown
	downRails []admin.RDMARail
	paths     map[uint32][]admin.RDMAPeer
	flows     map[uint32]admin.PeerTraffic

	trafficError string
}

// joinNodes returns the nodes by name, because their IDs follow the order in which they joined.
func joinNodes(info admin.Info, traffic admin.Traffic) []*node {
	var nodes []*node
	byID := map[uint32]*node{}
	for _, n := range info.Nodes {
		byID[n.ID] = &node{NodeInfo: n, paths: map[uint32][]admin.RDMAPeer{}, flows: map[uint32]admin.PeerTraffic{}}
		nodes = append(nodes, byID[n.ID])
	}
	slices.SortStableFunc(nodes, func(a, b *node) int { return fabric.CompareNames(a.Name, b.Name) })
	names := info.NodeNames()
	for _, r := range info.RDMA {
		if n := byID[r.Node]; n != nil {
			n.internode = &r
			n.downRails = slices.DeleteFunc(slices.Clone(r.Rails), func(rail admin.RDMARail) bool { return rail.Up })
			for _, p := range r.Peers {
				p.Why = names.Annotate(ident.CallCause(p.Why))
				n.paths[p.Node] = append(n.paths[p.Node], p)
			}
		}
	}
	for _, s := range info.S3RDMA {
		if n := byID[s.Node]; n != nil {
			n.s3 = &s
		}
	}
	for _, t := range traffic.Nodes {
		switch n := byID[t.Node]; {
		case n == nil: // it joined between the two calls
		case t.Error != "":
			n.trafficError = ident.CallCause(t.Error)
		default:
			n.traffic = &t
			for _, p := range t.Peers {
				n.flows[p.Node] = p
			}
		}
	}
	return nodes
}

func (n *node) silent() bool { return n.State != admin.StateAlive }

// requiresRDMA reports whether the shards that the node counts as fallbacks fail instead.
func (n *node) requiresRDMA() bool { return n.internode != nil && n.internode.Fallback == "require" }

func (n *node) allRailsDown() bool {
	return n.internode != nil && len(n.downRails) == len(n.internode.Rails)
}

func (n *node) emulatedRails() bool {
	return n.internode != nil && (n.EmulatedRDMA || slices.ContainsFunc(n.internode.Rails, func(r admin.RDMARail) bool { return r.Soft }))
}

func (n *node) emulatedPorts() bool {
	return n.s3 != nil && slices.ContainsFunc(n.s3.Ports, func(p admin.S3RDMAPort) bool { return p.Soft || n.EmulatedRDMA })
}

func filter(nodes []*node, keep func(*node) bool) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !keep(n) })
}

// missingTraffic names the nodes that the figures leave out, or returns "".
func missingTraffic(nodes []*node) string {
	missing := filter(nodes, func(n *node) bool { return n.trafficError != "" })
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("The figures leave out %s (%s).", nodeNames(missing), missing[0].trafficError)
}

// doubt is a warning about the saved pfc-check result of some nodes.
type doubt struct{ Nodes, Text string }

func fabricDoubts(nodes []*node) []doubt {
	var doubts []doubt
	affected := map[string][]*node{}
	for _, n := range filter(nodes, func(n *node) bool { return n.internode != nil }) {
		for _, text := range n.internode.Fabric {
			if affected[text] = append(affected[text], n); len(affected[text]) == 1 {
				doubts = append(doubts, doubt{Text: text})
			}
		}
	}
	for i, d := range doubts {
		doubts[i].Nodes = nodeNames(affected[d.Text])
	}
	return doubts
}
