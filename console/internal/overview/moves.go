package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/ui"
)

const maxHolds = 10

// moves is the card about repairs, rebuilds, drains and balancing.
type moves struct {
	Title    string
	State    badge
	Progress *meter
	Amount   string // describes Progress
	Facts    []fact
	Notes    []string // why data does not move or the progress is unknown, unless a finding says it
}

type fact struct{ Name, Value string }

// badge is a state in words, and its colour.
type badge struct{ Text, Tone string }

// hasDataToMove reports whether the rebalance status, which asks every node again, has anything to add to info.
func hasDataToMove(info *admin.Info) bool {
	return len(info.Moves.ByReason) > 0 ||
		slices.ContainsFunc(presentDrives(info), func(d admin.DriveInfo) bool { return !d.Unplaced && (d.Out || d.Mode == "drain") })
}

// newMoves returns nil if no repair or move is unfinished or due. problem says why r is nil, if it was needed.
func newMoves(info *admin.Info, r *admin.Rebalance, problem string) *moves {
	due := nextRebuild(info)
	refilling := count(info.Drives, func(d admin.DriveInfo) bool { return d.Refilling })
	repairs := info.Repair.Pending > 0 || info.Repair.Lost > 0 || refilling > 0
	if !repairs && !hasDataToMove(info) && due.IsZero() && len(info.Holds) == 0 {
		return nil
	}
	m := &moves{Title: "Rebuild"}
	if !repairs && due.IsZero() && info.Moves.Rebuilding == 0 && !slices.ContainsFunc(info.Drives, admin.DriveInfo.LacksShards) {
		m.Title = "Rebalance"
	}
	var notes []string
	switch {
	case r != nil:
		m.addProgress(r)
		notes = slices.DeleteFunc(slices.Clone(r.Holds), func(message string) bool { // each of info.Holds is in a finding
			return slices.ContainsFunc(info.Holds, func(h admin.MoveHold) bool { return h.Message == message })
		})
	case hasDataToMove(info):
		m.State = badge{"Progress unknown", unknown}
		m.addSlots(info.Moves.ByReason)
		notes = []string{problem}
	case len(info.Holds) > 0:
		m.State = badge{"Blocked", warning}
	case !due.IsZero():
		m.State = badge{"Waiting", neutral}
	case info.Repair.Pending > 0 || refilling > 0:
		m.State = badge{"Repairing", neutral}
	default:
		m.State = badge{"Data lost", bad}
	}
	if !due.IsZero() {
		m.add("Automatic rebuild", startsIn(due.Sub(info.Time)))
	}
	if e := info.FullRedundancy; e != nil && e.AtLeast {
		m.add("Full redundancy", "In "+duration(e.ETASeconds)+" at the earliest")
	} else if e != nil {
		m.add("Full redundancy", "In about "+duration(e.ETASeconds))
	}
	if refilling > 0 {
		m.add("Being refilled", ui.Plural(int64(refilling), "drive"))
	}
	m.add("Pending repairs", shardCount(info.Repair.Pending, info.Repair.Known, info.Repair.Incomplete))
	m.add("Lost shards", shardCount(info.Repair.Lost, info.Repair.Known, false))
	for _, note := range notes[:min(len(notes), maxHolds)] {
		m.Notes = append(m.Notes, sentence(note))
	}
	return m
}

func (m *moves) add(name, value string) { m.Facts = append(m.Facts, fact{name, value}) }

func (m *moves) addProgress(r *admin.Rebalance) {
	m.State = badge{capitalize(string(r.State)), neutral}
	if r.State == admin.RebalanceBlocked || r.State == admin.RebalancePaused {
		m.State.Tone = warning
	}
	if r.RemainingMoves() == 0 {
		m.Amount = sentence(r.Summary)
		return
	}
	moved, total := float64(r.MovedBytes), float64(r.MovedBytes+r.RemainingBytes)
	if m.Progress = newMeter(moved, total); m.Progress != nil {
		m.Amount = fmt.Sprintf("%s of about %s moved (%d%%)", ui.Bytes(moved), ui.Bytes(total), m.Progress.Percent)
	}
	left := "Unknown"
	if r.ETASeconds > 0 {
		left = "About " + duration(r.ETASeconds)
	}
	m.add("Time left", left)
	m.add("Speed", ui.Rate(r.BytesPerSecond))
	slots := map[string]int{}
	for _, c := range r.Moves {
		slots[c.Reason] = c.Started + c.Queued
	}
	m.addSlots(slots)
}

func (m *moves) addSlots(byReason map[string]int) {
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		parts = append(parts, humanize.Comma(int64(byReason[reason]))+" to "+reason)
	}
	if len(parts) > 0 {
		m.add("Moves left", strings.Join(parts, ", "))
	}
}

// nextRebuild returns when the first automatic rebuild that nothing holds up starts, or the zero time.
func nextRebuild(info *admin.Info) (due time.Time) {
	for _, d := range info.Drives {
		if at := rebuildAt(info, d); !at.IsZero() && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	return due
}

func rebuildAt(info *admin.Info, d admin.DriveInfo) time.Time {
	if d.Unplaced || slices.ContainsFunc(info.Holds, func(h admin.MoveHold) bool { return h.Rebuild && slices.Contains(h.Drives, d.ID) }) {
		return time.Time{}
	}
	return d.RebuildAt
}

func startsIn(wait time.Duration) string {
	if wait <= 0 {
		return "About to start"
	}
	return "Starts in " + duration(wait.Seconds())
}

// shardCount formats a count of admin.RepairInfo, which may be too low.
func shardCount(n int64, known, incomplete bool) string {
	switch {
	case known && !incomplete:
		return humanize.Comma(n)
	case n > 0:
		return "At least " + humanize.Comma(n)
	case known:
		return "None queued"
	}
	return "Unknown"
}

// duration formats seconds with the precision that an estimate deserves.
func duration(seconds float64) string {
	const minute, hour, day = 60, 3600, 86400
	switch {
	case seconds < 100:
		return fmt.Sprintf("%.0f s", max(seconds, 1))
	case seconds < 100*minute:
		return fmt.Sprintf("%.0f min", seconds/minute)
	case seconds < 2*day:
		return fmt.Sprintf("%.1f h", seconds/hour)
	}
	return fmt.Sprintf("%.0f days", seconds/day)
}
