package admin

import (
	"fmt"
	"slices"
	"strings"
)

// modeDrain is the DriveInfo.Mode of a drive that gives up its data.
const modeDrain = "drain"

// UnfinishedMoves counts the slots of placement groups that are moving to another drive.
type UnfinishedMoves struct {
	ByReason map[string]int `json:"by_reason,omitempty"` // rebuild, drain, balance or revert
	// Rebuilding counts the moves, of any reason, that restore redundancy. Their objects may lack a shard until they end.
	Rebuilding int  `json:"rebuilding"`
	Paused     bool `json:"paused,omitempty"` // only the rebuilding moves run
}

// Estimate is the time that some work still needs at its recent rate.
type Estimate struct {
	ETASeconds float64 `json:"eta_seconds"`
	AtLeast    bool    `json:"at_least,omitempty"` // a part of the work is not counted yet, or does not advance
}

func (e *Estimate) text() string {
	switch {
	case e == nil:
		return ""
	case e.AtLeast:
		return "full in " + eta(e.ETASeconds).String() + " at the earliest"
	}
	return "full in about " + eta(e.ETASeconds).String()
}

// MoveHold is one reason why data stays on drives that it should leave, now or when their rebuild is due.
type MoveHold struct {
	Kind    string   `json:"kind"`    // off, format, maintenance, too_many_nodes, failure_domains or space
	Rebuild bool     `json:"rebuild"` // false for a drain
	Drives  []uint32 `json:"drives"`
	Message string   `json:"message"` // the cause and the fix
}

// RebuildAdvice says when the data of the nodes that are down is rebuilt elsewhere, or why it is not.
// It may be empty. Nodes of release 0.2 have this only in Health.NextAction.
func (i *Info) RebuildAdvice() string {
	for _, f := range i.Health.All() {
		if f.Kind == KindNodeDown {
			f.Steps = slices.DeleteFunc(slices.Clone(f.Steps), func(s Step) bool { return !s.Rebuild })
			return f.Advice()
		}
	}
	return ""
}

// LayoutWarnings returns those of i.Warnings that are about the operator's choices that keep data
// from moving, and about the drains that have ended.
func (i *Info) LayoutWarnings() []string {
	return i.warningsOf(KindLayout, "objstore admin node activate", " in maintenance", " drained: ", " are paused")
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
	case d.Mode == modeDrain && d.Unplaced && !i.hasVoter(d.ID):
		return text + ", drained"
	case d.Mode == modeDrain:
		return text + ", draining"
	case d.Mode != "":
		return text + ", " + d.Mode
	}
	return text
}

func (i *Info) hasVoter(drive uint32) bool {
	return slices.ContainsFunc(i.Groups, func(g GroupInfo) bool {
		return slices.ContainsFunc(g.Members, func(m MemberInfo) bool { return m.Drive == drive && !m.Learner })
	})
}
