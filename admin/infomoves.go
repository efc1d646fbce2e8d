package admin

import "slices"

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

// MoveHold is one reason why data stays on drives that it should leave, now or when their rebuild is due.
type MoveHold struct {
	Kind    string   `json:"kind"`    // off, format, maintenance, too_many_nodes, failure_domains or space
	Rebuild bool     `json:"rebuild"` // false for a drain
	Drives  []uint32 `json:"drives"`
	Message string   `json:"message"` // the cause and the fix
}

// RebuildAdvice says when the data of the nodes that are down is rebuilt elsewhere, or why it is not.
// It may be empty.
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
	return i.warningsOf(KindLayout)
}
