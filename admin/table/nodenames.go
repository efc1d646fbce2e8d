package table

import (
	"cmp"
	"slices"
	"strconv"

	"objstore/admin"
	"objstore/internal/ident"
)

func nameNodesInTexts(names ident.NodeNames, texts []string) []string {
	texts = slices.Clone(texts)
	for i, text := range texts {
		texts[i] = names.Annotate(text)
	}
	return texts
}

// The next reports list the nodes, so their tables add the names, whichever release has answered.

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
