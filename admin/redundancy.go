package admin

import (
	"fmt"
	"slices"

	"objstore/internal/base/plural"
)

// Values of DriveInfo.State, besides StateMissing and StateUnknown.
const (
	driveActive  = "active"
	driveFailed  = "failed"
	driveRemoved = "removed"
)

// nearlyFullShare is the share of a drive's capacity below which its free space is reported. The alert rules use it too.
const nearlyFullShare = 0.15

// Redundancy describes the shards that the repair counts omit: those on drives that cannot be read, or whose inventory is
// unfinished. Every object in a placement group with such a drive may lack a shard.
type Redundancy struct {
	UnavailableDrives int `json:"unavailable_drives"`
	DegradedPGs       int `json:"degraded_pgs"`   // placement groups with at least one such drive, or an unfinished rebuild
	UnreadablePGs     int `json:"unreadable_pgs"` // of those, the ones with more such drives than parity shards
	UnwritablePGs     int `json:"unwritable_pgs"` // placement groups of the default profile without a write quorum
	// UnderprotectedBytes is the data, as last counted, whose profile survives fewer failures than the default.
	UnderprotectedBytes uint64 `json:"underprotected_bytes,omitempty"`
}

// LacksShards reports whether some of the drive's shards may be unavailable without being queued for repair.
func (d DriveInfo) LacksShards() bool { return !d.Unplaced && (d.offline() || d.Refilling) }

// AcceptsShards reports whether new shards can be written to the drive.
func (d DriveInfo) AcceptsShards() bool { return !d.offline() && d.State == driveActive }

// LowOnSpace reports whether the drive has less than 15 % of its capacity free.
func (d DriveInfo) LowOnSpace() bool {
	return !d.offline() && d.CapacityBytes > 0 && float64(d.FreeBytes) < nearlyFullShare*float64(d.CapacityBytes)
}

// offline reports whether the drive's shards cannot be read. A fenced drive still serves reads.
func (d DriveInfo) offline() bool {
	return d.AwaitsRestart || d.Unreadable || d.State == StateMissing || d.State == StateUnknown || d.State == driveFailed || d.State == driveRemoved ||
		d.State == StateStalled
}

// SpaceWarnings returns those of i.Warnings that name drives that are nearly full, but still accept writes.
func (i *Info) SpaceWarnings() []string { return i.warningsOf(KindNearlyFull, " nearly full, ") }

// redundancyRow returns the table row that describes i.Redundancy, or "" if there is nothing to report.
func (i *Info) redundancyRow() string {
	r := i.Redundancy
	if r == nil || r.DegradedPGs == 0 {
		return ""
	}
	if r.UnavailableDrives == 0 {
		return fmt.Sprintf("degraded\t%d of %s are being rebuilt\n", r.DegradedPGs, plural.Count(i.PGs, "placement group"))
	}
	readable := "all still have enough drives to be read"
	if r.UnreadablePGs > 0 {
		readable = fmt.Sprintf("too few drives remain to read %d of them", r.UnreadablePGs)
	}
	return fmt.Sprintf("degraded\t%d of %s, because of %s; %s\n", r.DegradedPGs, plural.Count(i.PGs, "placement group"),
		plural.Count(r.UnavailableDrives, "unavailable drive"), readable)
}

// HealthStats is the cluster's condition as the leader of group 0 last assessed it.
type HealthStats struct {
	Status HealthStatus
	Redundancy
	NearlyFullDrives int
	OutDrives        int
	Moves            UnfinishedMoves
	Holds            []MoveHold
	Findings         map[FindingKind]int // how many there are of each kind
}

func (e emitter) health(h *HealthStats) {
	for _, status := range []HealthStatus{HealthHealthy, HealthForming, HealthUnknown, HealthDegraded, HealthCritical} {
		e.gauge("cluster_health", "1 for the status that admin info reports. Only the leader of group 0 exports it.", flag(h.Status == status), "status", string(status))
	}
	e.gauge("cluster_drives_unavailable", "Drives whose shards cannot be read, or whose inventory is unfinished.", float64(h.UnavailableDrives))
	e.gauge("cluster_drives_nearly_full", "Drives with less than 15 % of their capacity free. This threshold only causes a warning.", float64(h.NearlyFullDrives))
	e.gauge("cluster_pgs_degraded", "Placement groups with an unavailable drive or an unfinished rebuild.", float64(h.DegradedPGs))
	e.gauge("cluster_pgs_unreadable", "Placement groups with more unavailable drives than parity shards.", float64(h.UnreadablePGs))
	e.gauge("cluster_underprotected_bytes", "Object data whose erasure profile survives fewer failures than the default profile.", float64(h.UnderprotectedBytes))
	e.gauge("cluster_drives_out", "Drives that the cluster has stopped waiting for, until they work again or are removed.", float64(h.OutDrives))
	e.gauge("cluster_moves_paused", "1 while drains and balancing are paused.", flag(h.Moves.Paused))
	for _, reason := range moveReasons() {
		e.gauge("cluster_moves_unfinished", "Slots of placement groups that are moving to another drive.", float64(h.Moves.ByReason[reason]), "reason", reason)
	}
	for _, kind := range []string{"off", "format", "maintenance", "too_many_nodes", "failure_domains", "space"} {
		held := slices.ContainsFunc(h.Holds, func(hold MoveHold) bool { return hold.Rebuild && hold.Kind == kind })
		e.gauge("cluster_rebuild_held", "1 if the data of a drive that is down cannot be rebuilt automatically for this reason.", flag(held), "reason", kind)
	}
}
