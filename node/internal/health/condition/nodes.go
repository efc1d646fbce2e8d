package condition

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/ident"
)

func (c *Cluster) answered(id ident.Node) bool {
	_, ok := c.in.Reports[id]
	return ok
}

func (c *Cluster) nodeState(id ident.Node) string {
	switch {
	case c.answered(id):
		return admin.StateAlive
	case c.in.Silent[id].Gossip == admin.StateDead && len(c.witnesses(id)) == 0:
		return admin.StateDead
	}
	return admin.StateUnknown
}

// downSince returns when a node stopped answering, or the zero time if it answers or that is unknown.
//
// Group 0 has the time for each drive, so every node gives the same answer, also after a restart. A
// drive may have failed before its node, so the latest time counts, and a fenced drive does not.
func (c *Cluster) downSince(id ident.Node) (since time.Time) {
	if c.answered(id) {
		return time.Time{}
	}
	for _, drive := range DrivesOf(c.v, id) {
		d := c.v.Drives[drive]
		switch at := time.UnixMilli(d.DownSince).UTC(); {
		case d.State == cluster.DriveFenced:
		case d.DownSince == 0 || at.After(c.in.Now):
			return time.Time{}
		case at.After(since):
			since = at
		}
	}
	return since
}

// sinceText returns " (since TIME)" for the nodes' first outage, or "" if no time is known.
func (c *Cluster) sinceText(down []ident.Node) string {
	var times []time.Time
	for _, id := range down {
		if at := c.downSince(id); !at.IsZero() {
			times = append(times, at)
		}
	}
	switch {
	case len(times) == 0:
		return ""
	case len(down) == 1:
		return " (since " + utc(times[0]) + ")"
	}
	return " (the first since " + utc(slices.MinFunc(times, time.Time.Compare)) + ")"
}

// witnesses returns the other nodes that say that they reach a node.
func (c *Cluster) witnesses(id ident.Node) []ident.Node {
	return slices.DeleteFunc(sortedKeys(c.in.Reports), func(from ident.Node) bool {
		return from == c.in.Self || !slices.Contains(c.in.Reports[from].Reaches, id)
	})
}

// vacated reports whether the cluster has given up or drained a drive, and no longer depends on it.
func (c *Cluster) vacated(id ident.Drive) bool {
	d := c.drives[id]
	if !d.Unplaced || (!d.Out && c.v.Drives[id].Mode != cluster.ModeDrain && d.State != stateRemoved) {
		return false
	}
	for g := range c.groups {
		if slices.ContainsFunc(c.voters(g), func(m admin.MemberInfo) bool { return m.Drive == d.ID }) {
			return false
		}
	}
	return true
}

// needed reports whether the cluster depends on a node.
func (c *Cluster) needed(id ident.Node) bool {
	return !c.v.Formed || slices.ContainsFunc(DrivesOf(c.v, id), func(d ident.Drive) bool { return !c.vacated(d) })
}

// silent returns the members that did not answer, and that the cluster depends on.
func (c *Cluster) silent() []ident.Node {
	return slices.DeleteFunc(c.v.Members(), func(id ident.Node) bool { return c.answered(id) || !c.needed(id) })
}

func (a *advisor) nodeFaults() []finding {
	var down, wrongMTU, cutOff, excluded []ident.Node
	for _, id := range a.silent() {
		switch {
		case a.v.Excluded(id):
			excluded = append(excluded, id)
		case a.blamesDNS(a.in.Self, id): // dnsFaults names it
		case a.brokenLink(id).LargeLost && !a.brokenLink(id).Relayed:
			wrongMTU = append(wrongMTU, id)
		case len(a.witnesses(id)) > 0:
			cutOff = append(cutOff, id)
		default:
			down = append(down, id)
		}
	}
	faults := append(a.exhaustionFaults(), a.dnsFaults()...) // first, because they can make other nodes seem to be down
	if len(down) > 0 {
		faults = append(faults, a.downFault(down))
	}
	if len(wrongMTU) > 0 {
		faults = append(faults, a.mtuFault(wrongMTU))
	}
	if len(cutOff) > 0 {
		nodes, self := enumerate("node", a.names(cutOff)), a.v.NodeName(a.in.Self)
		f := degraded(admin.KindLink, nodes, fmt.Sprintf("node %s gets no answer from %s, which other nodes reach", self, nodes),
			say("Check the network between node %s and the internode port of %s. For more of the picture, ask another node.", self, nodes))
		f.Causes = a.silences(cutOff)
		if slices.Contains(a.exhaustedNodes(), a.in.Self) {
			f.Steps = nil
		}
		faults = append(faults, f)
	}
	if len(excluded) > 0 {
		names := a.names(excluded)
		f := degraded(admin.KindNodeDown, enumerate("node", names), describe("node", names, "lost, and can never rejoin"))
		if !a.awaitsReport() {
			f.Steps = append(a.replaceNodeStep(excluded, "Replace node %s"),
				offer("Or rebuild on the other nodes", a.DrainCommand(DrivesOf(a.v, excluded...)))...)
		}
		faults = append(faults, f)
	}
	return faults
}

func (a *advisor) downFault(down []ident.Node) finding {
	names, drives := a.names(down), DrivesOf(a.v, down...)
	nodes, state := enumerate("node", names), "down"
	if slices.ContainsFunc(down, func(id ident.Node) bool { return a.nodeState(id) != admin.StateDead }) {
		state = "not responding"
	}
	f := degraded(admin.KindNodeDown, nodes, describe("node", names, state)+a.sinceText(down))
	f.Causes = a.silences(down)
	// A process that gossips is running, unless it has stopped in the last few seconds.
	stopped := slices.DeleteFunc(slices.Clone(down), func(id ident.Node) bool { return a.in.Silent[id].Gossip == admin.StateAlive })
	switch {
	case len(stopped) < len(down):
		f.Steps = []step{say("Check that %s, and that the other nodes can reach the internode port there.", describe("node", names, "running"))}
	case 2*len(a.in.Reports) <= len(a.v.Members()): // the others may be well, and have a majority
		f.Steps = []step{say("If %s, start %s. Otherwise node %s is cut off: check the network, and ask another node.",
			describe("node", names, "stopped"), english.PluralWord(len(names), "it", "them"), a.v.NodeName(a.in.Self))}
	default:
		f.Steps = []step{say("Start %s, or check the network.", nodes)}
	}
	if len(stopped) > 0 {
		f.Steps = append(f.Steps, a.startStep(stopped[0]))
	}
	if !a.v.Formed {
		return f
	}
	f.Steps = append(f.Steps, a.rebuildSteps(drives)...)
	if len(stopped) == 0 {
		return f
	}
	f.Steps = append(f.Steps, a.replaceNodeStep(stopped, "If node %s is permanently lost, replace it")...)
	if survivor := a.survivor(drives); survivor != 0 && len(down) == 1 {
		f.Steps = append(f.Steps, say("If node %s is permanently lost, power it off first, then restart node %s with --forsake %s. Never use --forsake on both nodes.",
			names[0], a.v.NodeName(survivor), strings.Join(numbers(drives), ",")))
	}
	return f
}

// startStep gives the command that starts a stopped node.
func (a *advisor) startStep(id ident.Node) step {
	text := "To start node " + a.v.NodeName(id)
	if a.in.DevDir != "" {
		return step{Text: text, Command: "objstore dev start " + a.word(id) + " --dir " + shellword.Quote(a.in.DevDir)}
	}
	return step{Text: text + ", run on its machine", Command: "systemctl start objstore"}
}

// replaceNodeStep offers to replace the first of the nodes that can be replaced. text takes its name.
func (a *advisor) replaceNodeStep(nodes []ident.Node, text string) []step {
	const tried = 4 // each check reads the whole table
	for _, id := range nodes[:min(len(nodes), tried)] {
		if a.advisable(a.ReplaceNode(id)) {
			return offer(fmt.Sprintf(text, a.v.NodeName(id)), "objstore cluster token --replace "+a.word(id))
		}
	}
	return nil
}

func (c *Cluster) silences(nodes []ident.Node) (causes []string) {
	for _, id := range nodes {
		causes = append(causes, fmt.Sprintf("node %s did not answer: %s", c.v.NodeName(id), ident.CallCause(c.in.Silent[id].Cause)))
	}
	return causes
}
