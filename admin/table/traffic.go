package table

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/plural"
)

const (
	tableSamples = 10 // the JSON form has all of them
	// The other tables get the rows that the nodes leave, so that 24 nodes fit on a screen of 40 lines.
	trafficRows    = 26
	minTrafficRows = 2

	trafficLegend = "Rates cover 10 seconds, and (totals) count from a node's start."
)

// Traffic prints the newest samples and one row for each node. It then sums up why RDMA was not
// used, and names the pairs of nodes that use TCP where others use RDMA.
func Traffic(w io.Writer, t *admin.Traffic) error {
	rows := max(trafficRows-len(t.Nodes), minTrafficRows)
	return writeReport(w, func(tw io.Writer) {
		writeSamples(tw, t, min(rows, tableSamples))
		writeNodeTraffic(tw, t)
		omitted := writeEvents(tw, mergeEvents(trafficEvents(t)), rows)
		more := "every pair of nodes"
		if omitted > 0 {
			more = plural.Count(omitted, "more reason") + ", and every pair"
		}
		fmt.Fprintf(tw, "\n%s --verbose lists %s.\n", trafficLegend, more)
		writeTCPPairs(tw, t, rows)
		writeMissing(tw, t, rows)
	})
}

// VerboseTraffic is Traffic with a row for each pair of nodes, and for each reason on each node.
func VerboseTraffic(w io.Writer, t *admin.Traffic) error {
	return writeReport(w, func(tw io.Writer) {
		writeSamples(tw, t, tableSamples)
		writeNodeTraffic(tw, t)
		writePeers(tw, t)
		events := trafficEvents(t)
		writeEvents(tw, events, len(events))
		fmt.Fprintln(tw, "\n"+trafficLegend)
		writeTCPPairs(tw, t, len(t.Nodes))
		writeMissing(tw, t, len(t.Nodes))
	})
}

func writeSamples(w io.Writer, t *admin.Traffic, rows int) {
	if len(t.Samples) == 0 {
		fmt.Fprintf(w, "There are no samples yet. Each node takes one every %d seconds.\n", t.StepSeconds)
		return
	}
	fmt.Fprintln(w, "TIME (UTC)\tNODES\tRECEIVED\tSENT\tREQUESTS/S\tERRORS/S\tREAD P50\tREAD P99\tWRITE P50\tWRITE P99\tMOVED")
	for _, s := range t.Samples[max(len(t.Samples)-rows, 0):] {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%.1f\t%.1f\t%s\t%s\t%s\n", s.Time.UTC().Format(time.TimeOnly), s.Nodes, byteRate(s.ReceivedBytes), byteRate(s.SentBytes),
			s.Requests, s.ServerErrors, latencyCells(s.Reads), latencyCells(s.Writes), byteRate(s.MovedBytes))
	}
}

func writeNodeTraffic(w io.Writer, t *admin.Traffic) {
	fmt.Fprintln(w, "\nNODE\tCLIENTS BY HTTP\tCLIENTS BY RDMA\tSHARDS BY TCP\tSHARDS BY RDMA")
	nodes := slices.Clone(t.Nodes)
	slices.SortStableFunc(nodes, func(a, b admin.NodeTraffic) int { return compareNames(a.Name, b.Name) })
	for _, n := range nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "%s\t?\t?\t?\t?\n", trafficNodeName(t, n.Node))
			continue
		}
		tcp, rdma := shardFlows(&n)
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", trafficNodeName(t, n.Node), flowCell(n.ClientHTTP), flowCell(n.ClientRDMA), flowCell(tcp), flowCell(rdma))
	}
}

// shardFlows returns the node's traffic with all its peers.
func shardFlows(n *admin.NodeTraffic) (tcp, rdma admin.Flow) {
	for _, p := range n.Peers {
		tcp, rdma = addFlows(tcp, p.TCP), addFlows(rdma, p.RDMA)
	}
	return tcp, rdma
}

func writePeers(w io.Writer, t *admin.Traffic) {
	head := "\nNODE\tPEER\tSHARDS BY TCP\tSHARDS BY RDMA\n"
	for _, n := range t.Nodes {
		for _, p := range n.Peers {
			fmt.Fprintf(w, "%s%s\t%s\t%s\t%s\n", head, trafficNodeName(t, n.Node), trafficNodeName(t, p.Node), flowCell(p.TCP), flowCell(p.RDMA))
			head = ""
		}
	}
}

// writeMissing warns of the nodes that did not answer. If there are more than rows, they share a line.
func writeMissing(w io.Writer, t *admin.Traffic, rows int) {
	missing := slices.DeleteFunc(slices.Clone(t.Nodes), func(n admin.NodeTraffic) bool { return n.Error == "" })
	if len(missing) > rows {
		fmt.Fprintf(w, "warning: the %d nodes with ? are not included; --verbose says why\n", len(missing))
		return
	}
	for _, n := range missing {
		fmt.Fprintf(w, "warning: %s is not included: %s\n", trafficNodeName(t, n.Node), tableCell(trafficNodeNames(t).Annotate(n.Error)))
	}
}

// trafficNodeName returns a member's name, or the number of a node that was removed.
func trafficNodeName(t *admin.Traffic, node uint32) string {
	i, found := slices.BinarySearchFunc(t.Nodes, node, func(n admin.NodeTraffic, id uint32) int { return cmp.Compare(n.Node, id) })
	if !found {
		return fmt.Sprintf("node %d (removed)", node)
	}
	return tableCell(t.Nodes[i].Name)
}

func addFlows(f admin.Flow, other admin.Flow) admin.Flow {
	return admin.Flow{TotalBytes: f.TotalBytes + other.TotalBytes, BytesPerSecond: f.BytesPerSecond + other.BytesPerSecond}
}

func flowCell(f admin.Flow) string {
	if f.TotalBytes == 0 {
		return "-"
	}
	return byteRate(f.BytesPerSecond) + " (" + display.Size(f.TotalBytes) + ")"
}

func latencyCells(l admin.Latency) string {
	if l.Count == 0 {
		return "-\t-"
	}
	return shortDuration(l.P50Seconds) + "\t" + shortDuration(l.P99Seconds)
}

func shortDuration(seconds float64) string {
	if seconds >= 1 {
		return fmt.Sprintf("%.1f s", seconds)
	}
	return fmt.Sprintf("%.1f ms", 1000*seconds)
}

func byteRate(perSecond float64) string { return display.Size(uint64(perSecond)) + "/s" }
