package table

import (
	"cmp"
	"strconv"

	"objstore/admin"
	"objstore/internal/ident"
)

func trafficNodeNames(t *admin.Traffic) ident.NodeNames {
	names := ident.NodeNames{}
	for _, n := range t.Nodes {
		names[ident.Node(n.Node)] = n.Name
	}
	return names
}

// nodeLabel returns a node's name as a table cell, or its number if the name is unknown.
func nodeLabel(name string, id uint32) string {
	return tableCell(cmp.Or(name, strconv.FormatUint(uint64(id), 10)))
}
