package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"objstore/internal/base/plural"
)

const (
	tableSamples = 10 // the JSON form has all of them
	// The other tables get the rows that the nodes leave, so that 24 nodes fit on a screen of 40 lines.
	trafficRows    = 26
	minTrafficRows = 2

	trafficLegend = "Rates cover 10 seconds, and (totals) count from a node's start."
)

// WriteTable prints the newest samples and one row for each node. It then sums up why RDMA was not
// used, and names the pairs of nodes that use TCP where others use RDMA.
func (t *Traffic) WriteTable(w io.Writer) error {
	rows := max(trafficRows-len(t.Nodes), minTrafficRows)
	return writeReport(w, func(tw io.Writer) {
		t.writeSamples(tw, min(rows, tableSamples))
		t.writeNodes(tw)
		omitted := writeEvents(tw, mergeEvents(t.events()), rows)
		more := "every pair of nodes"
		if omitted > 0 {
			more = plural.Count(omitted, "more reason") + ", and every pair"
		}
		fmt.Fprintf(tw, "\n%s --verbose lists %s.\n", trafficLegend, more)
		t.writeTCPPairs(tw, rows)
		t.writeMissing(tw, rows)
	})
}

// WriteVerbose is WriteTable with a row for each pair of nodes, and for each reason on each node.
func (t *Traffic) WriteVerbose(w io.Writer) error {
	return writeReport(w, func(tw io.Writer) {
		t.writeSamples(tw, tableSamples)
		t.writeNodes(tw)
		t.writePeers(tw)
		events := t.events()
		writeEvents(tw, events, len(events))
		fmt.Fprintln(tw, "\n"+trafficLegend)
		t.writeTCPPairs(tw, len(t.Nodes))
		t.writeMissing(tw, len(t.Nodes))
	})
}

func (t *Traffic) writeSamples(w io.Writer, rows int) {
	if len(t.Samples) == 0 {
		fmt.Fprintf(w, "There are no samples yet. Each node takes one every %d seconds.\n", t.StepSeconds)
		return
	}
	fmt.Fprintln(w, "TIME (UTC)\tNODES\tRECEIVED\tSENT\tREQUESTS/S\tERRORS/S\tREAD P50\tREAD P99\tWRITE P50\tWRITE P99\tMOVED")
	for _, s := range t.Samples[max(len(t.Samples)-rows, 0):] {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%.1f\t%.1f\t%s\t%s\t%s\n", s.Time.UTC().Format(time.TimeOnly), s.Nodes, byteRate(s.ReceivedBytes), byteRate(s.SentBytes),
			s.Requests, s.ServerErrors, s.Reads.cells(), s.Writes.cells(), byteRate(s.MovedBytes))
	}
}

func (t *Traffic) writeNodes(w io.Writer) {
	fmt.Fprintln(w, "\nNODE\tCLIENTS BY HTTP\tCLIENTS BY RDMA\tSHARDS BY TCP\tSHARDS BY RDMA")
	nodes := slices.Clone(t.Nodes)
	slices.SortStableFunc(nodes, func(a, b NodeTraffic) int { return compareNames(a.Name, b.Name) })
	for _, n := range nodes {
		if n.Error != "" {
			fmt.Fprintf(w, "%s\t?\t?\t?\t?\n", t.nodeName(n.Node))
			continue
		}
		tcp, rdma := n.shards()
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", t.nodeName(n.Node), n.ClientHTTP.cell(), n.ClientRDMA.cell(), tcp.cell(), rdma.cell())
	}
}

// shards returns the node's traffic with all its peers.
func (n *NodeTraffic) shards() (tcp, rdma Flow) {
	for _, p := range n.Peers {
		tcp, rdma = tcp.plus(p.TCP), rdma.plus(p.RDMA)
	}
	return tcp, rdma
}

func (t *Traffic) writePeers(w io.Writer) {
	head := "\nNODE\tPEER\tSHARDS BY TCP\tSHARDS BY RDMA\n"
	for _, n := range t.Nodes {
		for _, p := range n.Peers {
			fmt.Fprintf(w, "%s%s\t%s\t%s\t%s\n", head, t.nodeName(n.Node), t.nodeName(p.Node), p.TCP.cell(), p.RDMA.cell())
			head = ""
		}
	}
}

// writeMissing warns of the nodes that did not answer. If there are more than rows, they share a line.
func (t *Traffic) writeMissing(w io.Writer, rows int) {
	missing := slices.DeleteFunc(slices.Clone(t.Nodes), func(n NodeTraffic) bool { return n.Error == "" })
	if len(missing) > rows {
		fmt.Fprintf(w, "warning: the %d nodes with ? are not included; --verbose says why\n", len(missing))
		return
	}
	for _, n := range missing {
		fmt.Fprintf(w, "warning: %s is not included: %s\n", t.nodeName(n.Node), tableCell(t.nodeNames().Annotate(n.Error)))
	}
}

// nodeName returns a member's name, or the number of a node that was removed.
func (t *Traffic) nodeName(node uint32) string {
	i, found := slices.BinarySearchFunc(t.Nodes, node, func(n NodeTraffic, id uint32) int { return cmp.Compare(n.Node, id) })
	if !found {
		return fmt.Sprintf("node %d (removed)", node)
	}
	return tableCell(t.Nodes[i].Name)
}

func (f Flow) plus(other Flow) Flow {
	return Flow{TotalBytes: f.TotalBytes + other.TotalBytes, BytesPerSecond: f.BytesPerSecond + other.BytesPerSecond}
}

func (f Flow) cell() string {
	if f.TotalBytes == 0 {
		return "-"
	}
	return byteRate(f.BytesPerSecond) + " (" + size(f.TotalBytes) + ")"
}

func (l Latency) cells() string {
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

func byteRate(perSecond float64) string { return size(uint64(perSecond)) + "/s" }
