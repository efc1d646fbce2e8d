package condition

import (
	"maps"
	"slices"
	"time"

	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/ident"
)

// Survey has the drives that answered and accept writes, or would if they had room.
type Survey map[ident.Drive]placement.Space

// HoldKind says why a rebuild does not start or cannot finish.
type HoldKind string

// The kinds of hold.
const (
	HoldOff         HoldKind = "off"            // OBJ_REBUILD_AFTER is off
	HoldMaintenance HoldKind = "maintenance"    // the drive's node is in maintenance
	HoldTooMany     HoldKind = "too_many_nodes" // the outage looks like a network or power failure
	HoldDomains     HoldKind = "failure_domains"
	HoldSpace       HoldKind = "space"
)

// Hold is one reason why data stays on drives that it should leave.
type Hold struct {
	Kind    HoldKind
	Rebuild bool          // false: it holds a drain, or other moves to Drives, which are full
	Drives  []ident.Drive // in order
	Cause   string
	Fix     string // never a drain, which only its own check can advise; may be empty
	Message string // Cause and Fix
}

// Waiting is a drive that does not work and is not out yet.
type Waiting struct {
	Drive ident.Drive
	Due   time.Time // when it goes out, unless Held
	Held  bool
}

// Assessment is what the controller does next, and what it cannot do.
type Assessment struct {
	Input   placement.Input  // that Plan was made from
	Plan    placement.Result // moves that are still to start
	Waiting []Waiting        // in drive order
	Holds   []Hold
}

// Assess judges the cluster. after is OBJ_REBUILD_AFTER, where 0 turns automatic rebuild off.
func Assess(v *cluster.View, survey Survey, after time.Duration, now time.Time) Assessment {
	a := Assessment{Input: plannerInput(v, survey)}
	if !v.Formed {
		return a
	}
	a.Waiting, a.Holds = Waits(v, survey, after, now)
	a.Plan = placement.Plan(a.Input)
	a.Holds = append(a.Holds, blockedHolds(v, a.Plan.Blocked)...)
	return a
}

// plannerInput allows only rebuilds during a pause, and during a recovery, when old copies could not be deleted.
func plannerInput(v *cluster.View, survey Survey) placement.Input {
	drain := !v.Paused() && !v.Recovering()
	return placement.Input{View: v, Working: survey, Drain: drain, Balance: drain && v.Setting[cluster.SettingRebalance] != cluster.RebalanceCancelled}
}

// Works reports whether a drive is in the survey, and active in the map.
func (s Survey) Works(d *cluster.Drive) bool {
	_, ok := s[d.ID]
	return ok && d.State == cluster.DriveActive
}

// SlotBytes estimates the size of one slot from the working drives.
func (s Survey) SlotBytes(v *cluster.View) uint64 {
	var used, slots uint64
	loads := v.Loads()
	for id, space := range s {
		used += space.Used
		slots += uint64(loads[id].Slots)
	}
	return used / max(slots, 1)
}

// Waits lists the drives that will go out, and the holds on those that have data. A fenced drive is due at once.
func Waits(v *cluster.View, survey Survey, after time.Duration, now time.Time) ([]Waiting, []Hold) {
	var list []Waiting
	loads, vanished := v.Loads(), vanishedNodes(v, survey)
	held := map[HoldKind][]ident.Drive{}
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		d := v.Drives[id]
		if d.State == cluster.DriveRemoved || d.Out || survey.Works(d) {
			continue
		}
		w := Waiting{Drive: id, Due: now}
		if d.State != cluster.DriveFenced {
			w.Due = downSince(d, now).Add(after)
		}
		var kind HoldKind
		switch {
		case after == 0:
			kind = HoldOff
		case v.Nodes[d.Node].Maintenance:
			kind = HoldMaintenance
		case vanished[d.Node] && len(vanished) > vanishLimit(v):
			kind = HoldTooMany
		}
		if w.Held = kind != ""; w.Held && loads[id] != (cluster.DriveLoad{}) && d.Mode != cluster.ModeDrain { // a drain rebuilds it anyway
			held[kind] = append(held[kind], id)
		}
		list = append(list, w)
	}
	var holds []Hold
	for _, kind := range slices.Sorted(maps.Keys(held)) {
		holds = append(holds, waitingHold(v, kind, held[kind], len(vanished)))
	}
	return list, holds
}

// downSince treats a time in the future, from a clock that was wrong, as no time.
func downSince(d *cluster.Drive, now time.Time) time.Time {
	if d.DownSince == 0 || d.DownSince > now.UnixMilli() {
		return now
	}
	return time.UnixMilli(d.DownSince)
}

// vanishedNodes returns the nodes that have no working drive and that the cluster still waits for. Nodes in maintenance
// are expected to be away, a fence is a known fault of one drive, and a drain gives a drive up.
func vanishedNodes(v *cluster.View, survey Survey) map[ident.Node]bool {
	vanished := map[ident.Node]bool{}
	for _, d := range v.Drives {
		if !d.Failed() && d.Mode != cluster.ModeDrain && !v.Nodes[d.Node].Maintenance {
			vanished[d.Node] = true
		}
	}
	for _, d := range v.Drives {
		if survey.Works(d) {
			delete(vanished, d.Node)
		}
	}
	return vanished
}

// vanishLimit is the most nodes that may be rebuilt after vanishing together.
func vanishLimit(v *cluster.View) int {
	members := 0
	for _, n := range v.Nodes {
		if !n.Removed {
			members++
		}
	}
	return max(2, int(v.Profile.M), members/10)
}

// blockedHolds turns the slots that the planner could not place into holds. Waiting for another move is no hold.
func blockedHolds(v *cluster.View, slots []placement.Blocked) []Hold {
	var order []shortage
	drives := map[shortage][]ident.Drive{}
	for _, b := range slots { // in drive order
		if b.Cause == placement.OtherMove {
			continue
		}
		d := v.Drives[b.Drive]
		s := shortage{kind: HoldDomains, rebuild: d.Out, target: d.TakesData()}
		if b.Cause == placement.NoSpace {
			s.kind = HoldSpace
		}
		if drives[s] == nil {
			order = append(order, s)
		}
		drives[s] = append(drives[s], b.Drive)
	}
	var holds []Hold
	for _, s := range order {
		holds = append(holds, s.hold(v, drives[s]))
	}
	return holds
}
