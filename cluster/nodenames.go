package cluster

import "objstore/internal/ident"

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
