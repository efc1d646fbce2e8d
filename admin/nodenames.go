package admin

import "objstore/internal/ident"

// NodeNames returns the names of the members by their numbers.
func (i *Info) NodeNames() ident.NodeNames {
	names := ident.NodeNames{}
	for _, n := range i.Nodes {
		names[ident.Node(n.ID)] = n.Name
	}
	return names
}

// NodeNames returns the names of the members by their numbers.
func (u *Upgrade) NodeNames() ident.NodeNames {
	names := ident.NodeNames{}
	for _, n := range u.Nodes {
		names[ident.Node(n.ID)] = n.Name
	}
	return names
}
