package table

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"objstore/admin"
	"objstore/internal/base/plural"
	"objstore/internal/ident"
)

// eventRow counts one reason why RDMA was not used.
type eventRow struct {
	nodes []string // the one with the most recent events first
	event string
	admin.ReasonCount
}

// trafficEvents returns a row for each reason on each node.
func trafficEvents(t *admin.Traffic) (rows []eventRow) {
	add := func(node uint32, event string, counts []admin.ReasonCount) {
		for _, c := range counts {
			rows = append(rows, eventRow{[]string{trafficNodeName(t, node)}, event, c})
		}
	}
	for _, n := range t.Nodes {
		add(n.Node, "shard fell back to TCP", n.Fallbacks)
		add(n.Node, "S3 request declined", n.Declines)
		add(n.Node, "S3 transfer failed", n.Failures)
	}
	return rows
}

// mergeEvents returns one row for each reason, those with the most recent events first. It sorts rows.
func mergeEvents(rows []eventRow) (merged []eventRow) {
	mostRecent := func(a, b eventRow) int { return cmp.Or(cmp.Compare(b.Recent, a.Recent), cmp.Compare(b.Total, a.Total)) }
	slices.SortStableFunc(rows, mostRecent)
	for _, row := range rows {
		i := slices.IndexFunc(merged, func(m eventRow) bool { return m.event == row.event && m.Reason == row.Reason })
		if i < 0 {
			merged = append(merged, row)
			continue
		}
		merged[i].nodes = append(merged[i].nodes, row.nodes...)
		merged[i].Recent += row.Recent
		merged[i].Total += row.Total
	}
	slices.SortStableFunc(merged, mostRecent)
	return merged
}

// writeEvents prints at most limit rows, and returns the number of the others.
func writeEvents(w io.Writer, rows []eventRow, limit int) (omitted int) {
	if len(rows) > 0 {
		fmt.Fprintln(w, "\nNODE\tRDMA EVENT\tREASON\tRECENT\tTOTAL")
	}
	shown := rows[:min(len(rows), limit)]
	for _, row := range shown {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\n", firstNames(row.nodes), row.event, tableCell(row.Reason), row.Recent, row.Total)
	}
	return len(rows) - len(shown)
}

// firstNames returns text such as "n1, n2" or "n1, n2 and 5 more".
func firstNames(names []string) string { return plural.First(names, 2) }

// tcpPeers returns the peers with which the node uses TCP, although it uses RDMA with the others.
//
// One broken path is a 23rd of a node's traffic in a cluster of 24, so it does not show in the node's
// row. TCP traffic alone is no fault either, because small shards always use TCP. But shards of all
// sizes are spread evenly, so RDMA should carry a similar share for each peer. A peer is returned if
// its share is less than half of the others' share. That says nothing if RDMA carries little for the
// others too, or if the peer has little traffic, since it may simply have had no large shard.
func tcpPeers(n *admin.NodeTraffic) (peers []uint32) {
	const minShare, minVolume = 0.25, 0.25 // of RDMA in the others' traffic; of the others' average traffic
	tcp, rdma := shardFlows(n)
	amount := func(f admin.Flow) float64 { return f.BytesPerSecond }
	if rdma.BytesPerSecond == 0 { // the load has ended, so only the totals can tell
		amount = func(f admin.Flow) float64 { return float64(f.TotalBytes) }
	}
	for _, p := range n.Peers {
		own := amount(p.TCP) + amount(p.RDMA)
		others := amount(tcp) + amount(rdma) - own
		if others <= 0 || own < minVolume*others/float64(len(n.Peers)-1) {
			continue
		}
		share := (amount(rdma) - amount(p.RDMA)) / others
		if share >= minShare && amount(p.RDMA)/own < share/2 {
			peers = append(peers, p.Node)
		}
	}
	return peers
}

// writeTCPPairs warns of the pairs that tcpPeers finds, in at most rows lines and one that counts the
// rest. A node's bad adapter breaks many pairs, so those of one node share a line and hide no other.
func writeTCPPairs(w io.Writer, t *admin.Traffic, rows int) {
	partners := map[string][]string{} // in both directions
	pairs := 0
	members := trafficNodeNames(t)
	for _, n := range t.Nodes {
		for _, peer := range tcpPeers(&n) {
			a, b := trafficNodeName(t, n.Node), members[ident.Node(peer)]
			if b != "" && !slices.Contains(partners[a], b) {
				partners[a] = append(partners[a], b)
				partners[b] = append(partners[b], a)
				pairs++
			}
		}
	}
	for ; pairs > 0 && rows > 0; rows-- {
		names := slices.SortedFunc(maps.Keys(partners), compareNames)
		node := slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(len(partners[a]), len(partners[b])) })
		slices.SortFunc(partners[node], compareNames)
		fmt.Fprintf(w, "warning: most shards between %s and %s go by TCP\n", node, firstNames(partners[node]))
		for _, other := range partners[node] {
			partners[other] = slices.DeleteFunc(partners[other], func(name string) bool { return name == node })
			pairs--
		}
		delete(partners, node)
	}
	if pairs > 0 {
		fmt.Fprintf(w, "warning: the same holds for %s\n", plural.Count(pairs, "more pair"))
	}
}
