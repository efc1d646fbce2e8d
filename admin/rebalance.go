package admin

import (
	"fmt"
	"time"

	"objstore/admin/internal/display"
	"objstore/internal/base/plural"
)

// RebalanceState says whether data is moving.
type RebalanceState string

// The states of a Rebalance.
const (
	// RebalanceIdle means that no move or retirement is unfinished or due, and that draining drives have no metadata replica left.
	RebalanceIdle    RebalanceState = "idle"
	RebalanceMoving  RebalanceState = "moving"  // moves are under way or about to start
	RebalanceWaiting RebalanceState = "waiting" // for a drive to return, for its rebuild to start, or for what Holds names
	RebalancePaused  RebalanceState = "paused"  // the remaining work waits for admin rebalance resume
	RebalanceBlocked RebalanceState = "blocked" // the remaining work needs the operator; Holds says why
)

// Rebalance is the state of all data movement. A move gives one slot of a placement group to another drive. Sizes are
// estimates, in bytes of shards.
type Rebalance struct {
	State      RebalanceState `json:"state"`
	Summary    string         `json:"summary"`
	NextAction string         `json:"next_action"`
	Paused     bool           `json:"paused"`
	Cancelled  bool           `json:"cancelled"` // balancing is off until admin rebalance resume

	Moves          []MoveCount `json:"moves"`
	RemainingBytes uint64      `json:"remaining_bytes"`
	MovedBytes     uint64      `json:"moved_bytes"` // since the moves began; a new metadata leader lowers it
	BytesPerSecond float64     `json:"bytes_per_second"`
	ETASeconds     float64     `json:"eta_seconds,omitempty"` // 0 if unknown

	Holds       []string        `json:"holds,omitempty"` // why some work cannot go on
	Draining    []DrainingDrive `json:"draining,omitempty"`
	Down        []DownDrive     `json:"down,omitempty"`
	Standby     []DriveRef      `json:"standby,omitempty"`
	Maintenance []string        `json:"maintenance,omitempty"` // names of nodes
	Profiles    []ProfileUse    `json:"profiles"`
	Reencoding  *Reencoding     `json:"reencoding,omitempty"` // nil unless a profile is being retired
}

// MoveCount counts the moves that have one reason: rebuild, drain, balance or revert.
type MoveCount struct {
	Reason  string `json:"reason"`
	Started int    `json:"started"`
	Queued  int    `json:"queued"`
	Bytes   uint64 `json:"bytes"` // still to move
}

// DriveRef names a drive and its node.
type DriveRef struct {
	Drive uint32 `json:"drive"`
	Node  string `json:"node"`
}

// DrainingDrive is a drive that gives up its data, or has done so.
type DrainingDrive struct {
	DriveRef
	Slots    int  `json:"slots"`    // that it has, or that are still moving off it
	Replicas int  `json:"replicas"` // of metadata groups
	Drained  bool `json:"drained"`  // nothing is left, so it can be removed
}

// DownDrive is a drive that does not answer or accepts no writes.
type DownDrive struct {
	DriveRef
	Since     time.Time `json:"since,omitzero"`
	Slots     int       `json:"slots"`               // that it has, or that are still moving off it
	Out       bool      `json:"out"`                 // the cluster has stopped waiting for it
	Held      bool      `json:"held"`                // its rebuild cannot start or finish; Rebalance.Holds says why
	RebuildAt time.Time `json:"rebuild_at,omitzero"` // zero if it is out or held
}

// ProfileUse says how much data has one erasure profile.
type ProfileUse struct {
	Profile  string `json:"profile"`
	Default  bool   `json:"default"`
	PGs      int    `json:"pgs"`
	Bytes    uint64 `json:"bytes"` // of object data, without parity
	Known    bool   `json:"known"` // false while Bytes is still being counted
	Retiring bool   `json:"retiring,omitempty"`
}

// Profiles lists the erasure profiles in use.
type Profiles struct {
	Default    string       `json:"default"`
	Profiles   []ProfileUse `json:"profiles"`
	Survives   []string     `json:"survives"`             // what the default profile survives, in sentences
	Reencoding *Reencoding  `json:"reencoding,omitempty"` // nil unless a profile is being retired
	Usable     *UsableSpace `json:"usable,omitempty"`     // as in Info
}

// RebalancePlan is what would move, whether or not moves are paused or cancelled.
type RebalancePlan struct {
	Moves  []MoveCount  `json:"moves"`
	Drives []DriveShare `json:"drives"`
	Notes  []string     `json:"notes,omitempty"`
	// Refusal says why the previewed drain would be refused.
	Refusal string `json:"refusal,omitempty"`
	// UsableAfter is what Info.Usable would be after the moves. It is nil if unknown, and with a Refusal.
	UsableAfter *UsableSpace `json:"usable_after,omitempty"`
}

// DriveShare compares a drive's slots with its ideal share.
type DriveShare struct {
	DriveRef
	Rack         string  `json:"rack,omitempty"`
	State        string  `json:"state"` // in, standby, drain, down or out
	Slots        int     `json:"slots"` // without those that are still moving to it, with those that are moving off it
	PlannedSlots int     `json:"planned_slots"`
	IdealSlots   float64 `json:"ideal_slots"`
	UsedBytes    uint64  `json:"used_bytes"`
	InBytes      uint64  `json:"in_bytes"`
	OutBytes     uint64  `json:"out_bytes"`
}

// RemainingMoves counts the moves that are unfinished or due.
func (r *Rebalance) RemainingMoves() int {
	n := 0
	for _, m := range r.Moves {
		n += m.Started + m.Queued
	}
	return n
}

// Progress describes in one line how much has moved, how much is left, the rate and the ETA.
func (r *Rebalance) Progress(movedBytes uint64) string {
	text := fmt.Sprintf("%s of %s, %s left", display.Size(movedBytes), display.Size(movedBytes+r.RemainingBytes), plural.Count(r.RemainingMoves(), "move"))
	if r.BytesPerSecond >= 1 {
		text += fmt.Sprintf(", %s/s", display.Size(uint64(r.BytesPerSecond)))
	}
	if r.ETASeconds > 0 {
		text += ", ETA " + display.ETA(r.ETASeconds).String()
	}
	return text
}
