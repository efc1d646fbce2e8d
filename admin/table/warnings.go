package table

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
)

// writeRecoveryRows prints what a restart or a recovery depends on. row omits an empty text.
func writeRecoveryRows(i *admin.Info, row func(label, text string)) {
	row("node key", nodeKeyText(i))
	if !i.LastBackup.IsZero() {
		row("last backup", ago(i.Time.Sub(i.LastBackup))+" ago, at "+i.LastBackup.UTC().Format(time.DateTime)+" UTC")
	}
}

// nodeKeyText returns a bare ID only if every node has confirmed it, because the operator then
// deletes the previous key.
func nodeKeyText(i *admin.Info) string {
	const unknown = "none reported"
	nodes := map[string][]string{}
	for _, n := range i.Nodes {
		id := cmp.Or(n.NodeKeyID, unknown)
		nodes[id] = append(nodes[id], n.Name)
	}
	if len(nodes[unknown]) == len(i.Nodes) {
		return ""
	}
	parts := slices.Sorted(maps.Keys(nodes))
	if len(parts) == 1 {
		return parts[0]
	}
	for n, id := range parts {
		parts[n] = id + " on " + enumerate("node", nodes[id])
	}
	return strings.Join(parts, "; ")
}
