package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

const tableSamples = 10 // the JSON form has all of them

// WriteTable prints the newest samples, and each node's traffic.
func (t *Traffic) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	t.writeSamples(tw)
	fmt.Fprintln(tw, "\nNODE\tCLIENTS BY HTTP\tCLIENTS BY RDMA")
	for _, n := range t.Nodes {
		if n.Error != "" {
			fmt.Fprintf(tw, "%s\t?\t?\n", t.nodeName(n.Node))
		} else {
			fmt.Fprintf(tw, "%s\t%s\t%s\n", t.nodeName(n.Node), n.ClientHTTP.cell(), n.ClientRDMA.cell())
		}
	}
	t.writePeers(tw)
	t.writeReasons(tw)
	fmt.Fprintln(tw, "\nA node's rates cover the last 10 seconds. Its totals count from its start.")
	for _, n := range t.Nodes {
		if n.Error != "" {
			fmt.Fprintf(tw, "warning: %s is not included: %s\n", t.nodeName(n.Node), tableCell(n.Error))
		}
	}
	return tw.Flush()
}

func (t *Traffic) writeSamples(w io.Writer) {
	if len(t.Samples) == 0 {
		fmt.Fprintf(w, "There are no samples yet. Each node takes one every %d seconds.\n", t.StepSeconds)
		return
	}
	fmt.Fprintln(w, "TIME (UTC)\tNODES\tRECEIVED\tSENT\tREQUESTS/S\tERRORS/S\tREAD P50\tREAD P99\tWRITE P50\tWRITE P99\tMOVED")
	for _, s := range t.Samples[max(len(t.Samples)-tableSamples, 0):] {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%.1f\t%.1f\t%s\t%s\t%s\n", s.Time.UTC().Format(time.TimeOnly), s.Nodes, byteRate(s.ReceivedBytes), byteRate(s.SentBytes),
			s.Requests, s.ServerErrors, s.Reads.cells(), s.Writes.cells(), byteRate(s.MovedBytes))
	}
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

func (t *Traffic) writeReasons(w io.Writer) {
	head := "\nNODE\tRDMA EVENT\tREASON\tRECENT\tTOTAL\n"
	write := func(node uint32, event string, counts []ReasonCount) {
		for _, c := range counts {
			fmt.Fprintf(w, "%s%s\t%s\t%s\t%d\t%d\n", head, t.nodeName(node), event, tableCell(c.Reason), c.Recent, c.Total)
			head = ""
		}
	}
	for _, n := range t.Nodes {
		write(n.Node, "shard fell back to TCP", n.Fallbacks)
		write(n.Node, "S3 request declined", n.Declines)
		write(n.Node, "S3 transfer failed", n.Failures)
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

func (f Flow) cell() string {
	if f.TotalBytes == 0 {
		return "-"
	}
	return byteRate(f.BytesPerSecond) + ", total " + size(f.TotalBytes)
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
