package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/internal/format"
	"objstore/internal/shellword"
)

// Values of DriveInfo.Mode, which is empty for a drive that holds its share of the data.
const (
	modeStandby = "standby"
	modeDrain   = "drain"
)

const seeProgress = "To see its progress: objstore admin rebalance status"

// UnfinishedMoves counts the slots of placement groups that are moving to another drive.
type UnfinishedMoves struct {
	ByReason map[string]int `json:"by_reason,omitempty"` // rebuild, drain, balance or revert
	// Rebuilding counts the moves, of any reason, that restore redundancy. Their objects may lack a shard until they end.
	Rebuilding int  `json:"rebuilding"`
	Paused     bool `json:"paused,omitempty"` // only the rebuilding moves run
}

func (m UnfinishedMoves) total() (n int) {
	for _, count := range m.ByReason {
		n += count
	}
	return n
}

// MoveHold is one reason why data stays on drives that it should leave, now or when their rebuild is due.
type MoveHold struct {
	Kind    string   `json:"kind"`    // off, format, maintenance, too_many_nodes, failure_domains or space
	Rebuild bool     `json:"rebuild"` // false for a drain
	Drives  []uint32 `json:"drives"`
	Message string   `json:"message"` // the cause and the fix
}

// vacated reports whether the cluster has given up a drive, or has drained it, and no longer depends on it.
func (i *Info) vacated(d DriveInfo) bool {
	return d.Unplaced && (d.Out || d.Mode == modeDrain || d.State == driveRemoved) && !i.hasVoter(func(m MemberInfo) bool { return m.Drive == d.ID })
}

func (i *Info) hasVoter(match func(MemberInfo) bool) bool {
	return slices.ContainsFunc(i.Groups, func(g GroupInfo) bool { return slices.ContainsFunc(g.voters(), match) })
}

// inService returns the cluster without the nodes and drives that are down but hold nothing. The notes name them.
func (i *Info) inService() (rest *Info, notes []fault) {
	rest = new(*i)
	gone := map[uint32]bool{}
	var nodes, drives []string
	rest.Nodes = slices.DeleteFunc(slices.Clone(i.Nodes), func(n NodeInfo) bool {
		needed := slices.ContainsFunc(i.Drives, func(d DriveInfo) bool { return d.Node == n.ID && !i.vacated(d) })
		if gone[n.ID] = n.State != StateAlive && !needed && !i.hasVoter(func(m MemberInfo) bool { return m.Node == n.ID }); gone[n.ID] {
			nodes = append(nodes, n.Name)
		}
		return gone[n.ID]
	})
	rest.Drives = slices.DeleteFunc(slices.Clone(i.Drives), func(d DriveInfo) bool {
		if !i.vacated(d) || d.condition() == driveActive {
			return false
		}
		if d.State != driveRemoved && !gone[d.Node] {
			drives = append(drives, fmt.Sprint(d.ID))
		}
		return true
	})
	if len(nodes) > 0 {
		notes = append(notes, fault{describe("node", nodes, "down but no longer needed"),
			fmt.Sprintf("Start node %s to use it again, or remove it: objstore admin node remove %s", nodes[0], shellword.Quote(nodes[0]))})
	}
	if len(drives) > 0 {
		notes = append(notes, fault{describe("drive", drives, "out of service but no longer needed"),
			fmt.Sprintf("Fix or replace drive %s (objstore admin drive --help), or remove it: objstore admin drive remove %[1]s", drives[0])})
	}
	return rest, notes
}

func (i *Info) rebuildFaults() []fault {
	if i.Moves.Rebuilding == 0 {
		return nil
	}
	return []fault{{"the rebuild of " + plural(i.Moves.Rebuilding, "placement group slot") + " is unfinished", "Wait for the rebuild. " + seeProgress}}
}

// RebuildAdvice says when the data of the nodes that are down is rebuilt elsewhere, or why it is not. It may be empty.
func (i *Info) RebuildAdvice() string {
	down := func(d DriveInfo) bool { return d.State == StateUnknown }
	if advice := i.rebuildAdvice(down); advice != "" {
		return advice
	}
	for _, d := range i.Drives {
		if down(d) && d.Out && d.Unplaced && !i.vacated(d) {
			return fmt.Sprintf("The shards of node %s are rebuilt, but its metadata replicas move only to a spare node. "+
				"If it is permanently lost, run objstore admin node drain %s, then objstore admin node remove %[2]s.", i.nodeName(d.Node), shellword.Quote(i.nodeName(d.Node)))
		}
	}
	return ""
}

func (i *Info) rebuildAdvice(selected driveSet) string {
	var due time.Time
	started := false
	for _, d := range i.Drives {
		if !selected(d) || d.Unplaced {
			continue
		}
		for _, h := range i.Holds {
			if h.Rebuild && h.Message != "" && slices.Contains(h.Drives, d.ID) {
				return strings.ToUpper(h.Message[:1]) + h.Message[1:] + "."
			}
		}
		started = started || d.Out
		if !d.RebuildAt.IsZero() && (due.IsZero() || d.RebuildAt.Before(due)) {
			due = d.RebuildAt
		}
	}
	switch wait := due.Sub(i.Time).Round(time.Second); {
	case started:
		return "The automatic rebuild is running (objstore admin rebalance status)."
	case due.IsZero():
		return ""
	case wait <= 0:
		return "The automatic rebuild is about to start."
	default:
		return fmt.Sprintf("The automatic rebuild starts in %s.", wait)
	}
}

// thenRebuild is rebuildAdvice as a further sentence.
func (i *Info) thenRebuild(selected driveSet) string {
	return strings.TrimRight(" "+i.rebuildAdvice(selected), " ")
}

// LayoutWarnings describes the operator's choices that keep data from moving, and the drains that have ended.
func (i *Info) LayoutWarnings() []string {
	var warnings, maintenance, standby, drained, late []string
	for _, n := range i.Nodes {
		if n.Maintenance {
			maintenance = append(maintenance, n.Name)
		}
		if i.Formed && i.Format < format.Moves && !slices.ContainsFunc(i.Drives, func(d DriveInfo) bool { return d.Node == n.ID && !d.Unplaced }) {
			late = append(late, n.Name)
		}
	}
	for _, d := range i.Drives {
		switch id := fmt.Sprint(d.ID); {
		case d.State == driveRemoved:
		case d.Mode == modeStandby && !slices.Contains(standby, i.nodeName(d.Node)):
			standby = append(standby, i.nodeName(d.Node))
		case d.Mode == modeDrain && i.vacated(d):
			drained = append(drained, id)
		}
	}
	add := func(noun string, names []string, state, action string) {
		if len(names) > 0 {
			warnings = append(warnings, describe(noun, names, state)+": "+strings.ReplaceAll(action, "NAME", shellword.Quote(names[0])))
		}
	}
	add("node", late, "without shards", "to move data there, run objstore admin upgrade finalize, then objstore admin node activate NAME")
	add("node", standby, "on standby", "to move data there, run objstore admin node activate NAME")
	add("node", maintenance, "in maintenance, which suspends the automatic rebuild", "afterwards, run objstore admin node maintenance NAME off")
	add("drive", drained, "drained", "run objstore admin drive remove NAME, or objstore admin node remove NODE for a whole node")
	if i.Moves.Paused {
		warnings = append(warnings, "drains and balancing are paused: to continue, run objstore admin rebalance resume")
	}
	for _, h := range i.Holds {
		if !h.Rebuild {
			warnings = append(warnings, h.Message)
		}
	}
	return warnings
}

// movesRow returns the table row that describes i.Moves, or "" if nothing moves.
func (i *Info) movesRow() string {
	var counts []string
	for _, reason := range moveReasons() {
		if n := i.Moves.ByReason[reason]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, reason))
		}
	}
	if len(counts) == 0 {
		return ""
	}
	return fmt.Sprintf("moves\t%s unfinished; see objstore admin rebalance status\n", strings.Join(counts, ", "))
}

func moveReasons() []string { return []string{"rebuild", "drain", "balance", "revert"} }

// layoutState returns what the table adds to a drive's state, such as ", out".
func (i *Info) layoutState(d DriveInfo) (text string) {
	if d.Out {
		text = ", out"
	}
	switch {
	case d.Mode == modeDrain && i.vacated(d):
		return text + ", drained"
	case d.Mode == modeDrain:
		return text + ", draining"
	case d.Mode != "":
		return text + ", " + d.Mode
	}
	return text
}
