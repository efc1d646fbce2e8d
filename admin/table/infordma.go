package table

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/base/plural"
)

// nodeNotes collects what nodes report, in the order of first mention. Nodes that report the same share a line.
type nodeNotes struct {
	texts []string
	nodes map[string][]uint32
}

func (l *nodeNotes) add(node uint32, format string, args ...any) {
	text := tableCell(fmt.Sprintf(format, args...))
	if l.nodes[text] == nil {
		l.texts = append(l.texts, text)
	}
	if !slices.Contains(l.nodes[text], node) {
		l.nodes[text] = append(l.nodes[text], node)
	}
}

// writeRDMAProblems prints what is amiss in the tables of writeRDMA and writeS3RDMA. Paths come last,
// because one fault breaks many of them.
func writeRDMAProblems(w io.Writer, i *admin.Info) {
	notes := &nodeNotes{nodes: map[string][]uint32{}}
	noteRails(i, notes)
	noteS3Ports(i, notes)
	notePaths(i, notes)
	if len(notes.texts) > 0 {
		fmt.Fprintln(w)
	}
	for _, text := range notes.texts[:min(len(notes.texts), maxProblemRows)] {
		var names []string
		for _, id := range notes.nodes[text] {
			names = append(names, nodeName(i, id))
		}
		fmt.Fprintf(w, "RDMA on %s: %s\n", tableCell(plural.Enumerate("node", names)), text)
	}
	if more := len(notes.texts) - maxProblemRows; more > 0 {
		fmt.Fprintf(w, "and %d more: objstore admin info --verbose\n", more)
	}
}

func noteRails(i *admin.Info, notes *nodeNotes) {
	for _, n := range i.RDMA {
		for _, r := range n.Rails {
			if !r.Up {
				notes.add(n.Node, "rail %s is down: %s", r.Rail, r.State)
			}
		}
	}
	for _, n := range i.RDMA {
		for _, port := range n.Skipped {
			notes.add(n.Node, "port %s carries no shards: %s", port.Port, port.Why)
		}
		for _, doubt := range n.Fabric {
			notes.add(n.Node, "%s", doubt)
		}
	}
}

func noteS3Ports(i *admin.Info, notes *nodeNotes) {
	if !hasS3RDMAPort(i.S3RDMA) { // the cluster has no such hardware, which the summary says
		return
	}
	for _, n := range i.S3RDMA {
		if n.Reason != "" {
			notes.add(n.Node, "S3 requests are declined: %s", n.Reason)
		}
		for _, p := range n.Ports {
			if !p.Up && !p.FailedSelfTest() {
				notes.add(n.Node, "S3 port %s is %s", p.Name, strings.TrimSuffix("down: "+p.Reason, ": "))
			}
			if fault := p.PathFault(); fault != "" {
				notes.add(n.Node, "S3 port %s %s", p.Name, fault)
			}
			if p.Link != nil {
				noteS3Link(notes, n.Node, p)
			}
		}
	}
}

func noteS3Link(notes *nodeNotes, node uint32, p admin.S3RDMAPort) {
	for _, t := range p.Link.SelfTests {
		if t.Result == admin.SelfTestFailed {
			notes.add(node, "S3 port %s failed its %s self-test: %s", p.Name, t.Transport, t.Reason)
		}
	}
	for _, s := range p.Link.Sources {
		if s.Warning != "" {
			notes.add(node, "S3 port %s: %s", p.Name, s.Warning)
		}
	}
}

// notePaths leaves out the paths that a node or rail which is down explains, and first attempts to connect.
func notePaths(i *admin.Info, notes *nodeNotes) {
	names := i.NodeNames()
	alive := map[uint32]bool{}
	for _, n := range i.Nodes {
		alive[n.ID] = n.State == admin.StateAlive
	}
	for _, n := range i.RDMA {
		for _, p := range n.Peers {
			railDown := slices.ContainsFunc(n.Rails, func(r admin.RDMARail) bool { return r.Rail == p.Rail && !r.Up })
			if p.State == "ready" || (p.State == "connecting" && p.Failures == 0) || railDown || !alive[p.Node] {
				continue
			}
			port, _, _ := strings.Cut(p.Rail, "@") // without the address, nodes can share the line
			notes.add(n.Node, "no path from %s to node %s: %s", port, nodeName(i, p.Node), strings.TrimSuffix(p.State+": "+names.Annotate(p.Why), ": "))
		}
	}
}

// writeRDMATotals continues the rows of writeSummary.
func writeRDMATotals(w io.Writer, i *admin.Info) {
	if len(i.RDMA) > 0 {
		fmt.Fprintf(w, "RDMA\t%s\n", railTotals(i))
	}
	if text := fallbackTotals(i); text != "" {
		fmt.Fprintf(w, "not by RDMA\t%s\n", text)
	}
	if text := checkTotals(i); text != "" {
		fmt.Fprintf(w, "pfc-check\t%s\n", text)
	}
	if hasS3RDMAPort(i.S3RDMA) {
		fmt.Fprintf(w, "S3 over RDMA\t%s\n", s3PortTotals(i))
	}
}

func railTotals(i *admin.Info) string {
	var rails, up, soft, paths, ready int
	for _, n := range i.RDMA {
		rails += len(n.Rails)
		up += count(n.Rails, func(r admin.RDMARail) bool { return r.Up })
		soft += count(n.Rails, func(r admin.RDMARail) bool { return r.Soft })
		paths += len(n.Peers)
		ready += count(n.Peers, func(p admin.RDMAPeer) bool { return p.State == "ready" })
	}
	text := fmt.Sprintf("on %s: %d of %d rails up%s, %d of %d paths ready", plural.Count(len(i.RDMA), "node"), up, rails, softNote(soft), ready, paths)
	if slices.ContainsFunc(i.RDMA, func(n admin.RDMAInfo) bool { return n.Plaintext }) {
		text += "; unencrypted, so its network must be isolated"
	}
	return text
}

func softNote(emulated int) string {
	if emulated == 0 {
		return ""
	}
	return fmt.Sprintf(" (%d soft)", emulated)
}

// fallbackTotals counts the shards that RDMA did not carry, by reason.
func fallbackTotals(i *admin.Info) string {
	shards := map[string]uint64{}
	for _, n := range i.RDMA {
		for reason, c := range n.Fallbacks {
			shards[reason] += c
		}
	}
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(shards)) {
		if c := shards[reason]; c > 0 {
			parts = append(parts, fmt.Sprintf("%s (%s)", plural.Count(int(c), "shard"), tableCell(reason)))
		}
	}
	return strings.Join(parts, ", ")
}

// checkTotals counts the verdicts that pfc-check has saved on the nodes.
func checkTotals(i *admin.Info) string {
	verdicts := map[string]int{}
	var oldest time.Duration
	changed := 0
	for _, n := range i.RDMA {
		if c := n.Check; c != nil {
			verdicts[c.Verdict]++
			oldest = max(oldest, time.Duration(c.AgeSeconds)*time.Second)
			changed += min(len(c.Drift), 1)
		}
	}
	if len(verdicts) == 0 {
		return ""
	}
	var parts []string
	for _, verdict := range slices.Sorted(maps.Keys(verdicts)) {
		parts = append(parts, fmt.Sprintf("%s on %s", tableCell(verdict), plural.Count(verdicts[verdict], "node")))
	}
	text := fmt.Sprintf("%s, at most %s ago", strings.Join(parts, ", "), ago(oldest))
	if changed > 0 {
		text += "; changes since then on " + plural.Count(changed, "node")
	}
	return text
}

func s3PortTotals(i *admin.Info) string {
	var ports, up, soft int
	var direct admin.S3RDMADirect
	for _, n := range i.S3RDMA {
		ports += len(n.Ports)
		up += count(n.Ports, func(p admin.S3RDMAPort) bool { return p.Up })
		soft += count(n.Ports, func(p admin.S3RDMAPort) bool { return p.Soft })
		if n.Direct != nil {
			direct.PlacedBytes += n.Direct.PlacedBytes
			direct.GatewayBytes += n.Direct.GatewayBytes
		}
	}
	serving := count(i.S3RDMA, func(n admin.S3RDMAInfo) bool { return n.State == admin.S3RDMAServing })
	text := fmt.Sprintf("on %s: %d of %d ports up%s", plural.Count(serving, "node"), up, ports, softNote(soft))
	if direct.PlacedBytes+direct.GatewayBytes > 0 {
		text += fmt.Sprintf("; direct placement %.1f %%", 100*direct.Share())
	}
	return text
}
