package metrics

import (
	"slices"

	"objstore/admin"
	"objstore/admin/internal/display"
)

// HealthStats is the cluster's condition as the leader of group 0 last assessed it.
type HealthStats struct {
	Status admin.HealthStatus
	admin.Redundancy
	NearlyFullDrives int
	OutDrives        int
	Moves            admin.UnfinishedMoves
	Holds            []admin.MoveHold
	Findings         map[admin.FindingKind]int // how many there are of each kind
	Usable           *admin.UsableSpace        // It is nil if unknown.
}

func (e emitter) health(h *HealthStats) {
	for _, status := range []admin.HealthStatus{admin.HealthHealthy, admin.HealthForming, admin.HealthUnknown, admin.HealthDegraded, admin.HealthCritical} {
		e.gauge("cluster_health", "1 for the status that admin info reports. Only group 0's leader exports it.", flag(h.Status == status), "status", string(status))
	}
	e.gauge("cluster_drives_unavailable", "Drives whose shards cannot be read, or whose inventory is unfinished.", float64(h.UnavailableDrives))
	e.gauge("cluster_drives_nearly_full", "Drives with less than 15 % free, which only causes a warning.", float64(h.NearlyFullDrives))
	e.gauge("cluster_pgs_degraded", "Placement groups with an unavailable drive or an unfinished rebuild.", float64(h.DegradedPGs))
	e.gauge("cluster_pgs_unreadable", "Placement groups with more unavailable drives than parity shards.", float64(h.UnreadablePGs))
	e.gauge("cluster_underprotected_bytes", "Object data whose erasure profile survives fewer failures than the default, or that has no parity on three or more nodes.", float64(h.UnderprotectedBytes))
	e.gauge("cluster_drives_out", "Drives that the cluster no longer waits for, until they return or are removed.", float64(h.OutDrives))
	if h.Usable != nil {
		e.gauge("cluster_usable_bytes", "Object data that still fits, as admin info estimates it.", float64(h.Usable.Bytes))
	}
	e.gauge("cluster_moves_paused", "1 while drains and balancing are paused.", flag(h.Moves.Paused))
	for _, reason := range display.MoveReasons() {
		e.gauge("cluster_moves_unfinished", "Slots of placement groups that are moving to another drive.", float64(h.Moves.ByReason[reason]), "reason", reason)
	}
	for _, kind := range []string{"off", "format", "maintenance", "too_many_nodes", "failure_domains", "space"} {
		held := slices.ContainsFunc(h.Holds, func(hold admin.MoveHold) bool { return hold.Rebuild && hold.Kind == kind })
		e.gauge("cluster_rebuild_held", "1 if this reason prevents the automatic rebuild of a drive that is down.", flag(held), "reason", kind)
	}
}
