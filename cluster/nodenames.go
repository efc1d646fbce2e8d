package cluster

import (
	"slices"
	"strconv"

	"objstore/internal/ident"
)

// NodeNames returns the names of the members. It omits removed nodes, because a member may have taken their name.
func (v *View) NodeNames() ident.NodeNames {
	names := ident.NodeNames{}
	for id, n := range v.Nodes {
		if !n.Removed {
			names[id] = n.Name
		}
	}
	return names
}

// NodeName returns a node's name, even if it was removed, or its number if the view does not have it.
func (v *View) NodeName(id ident.Node) string {
	if n := v.Nodes[id]; n != nil {
		return n.Name
	}
	return strconv.FormatUint(uint64(id), 10)
}

// Members returns the nodes that have not been removed, in the order of their numbers.
func (v *View) Members() []ident.Node {
	return slices.DeleteFunc(sortedKeys(v.Nodes), func(id ident.Node) bool { return v.Nodes[id].Removed })
}
