package cluster

import (
	"slices"

	"objstore/internal/ident"
)

// RecoverySource says what a group continued from in a disaster recovery.
type RecoverySource string

// The sources of a recovered group.
const (
	SourceMajority RecoverySource = "majority" // a majority of its replicas survived, so it lost nothing
	SourceSurvivor RecoverySource = "survivor" // its most advanced surviving replica
	SourceBackup   RecoverySource = "backup"
	SourceEmpty    RecoverySource = "empty" // nothing was left of it
)

// Recovery records the last run of objstore recover. It has a row of its own, which stays after the recovery has ended.
// The recovery is open while SettingRecovery is set; its value is Began in RFC 3339 form.
type Recovery struct {
	Began int64 `json:"began"` // Unix milliseconds
	Exclusion
	Lost    []ident.Node      `json:"lost,omitempty"` // the members that were given up
	Groups  []RecoveredGroup  `json:"groups"`         // every group, in order
	Buckets []RecoveredBucket `json:"buckets,omitempty"`
}

// Exclusion says which nodes and drives a recovery has shut out for good.
type Exclusion struct {
	// LastNode is above every node number that was in use before the recovery. Of the nodes up to it, only Survivors are members.
	LastNode  ident.Node   `json:"last_node"`
	Survivors []ident.Node `json:"survivors"`
	// LostDrives are the UUIDs of the drives that surviving nodes have lost.
	LostDrives []ident.ID `json:"lost_drives,omitempty"`
}

// Excludes reports whether a node is shut out.
func (e *Exclusion) Excludes(n ident.Node) bool {
	return n <= e.LastNode && !slices.Contains(e.Survivors, n)
}

// RecoveredGroup says what one group continued from.
type RecoveredGroup struct {
	Group  ident.Group    `json:"group"`
	Source RecoverySource `json:"source"`
	Node   ident.Node     `json:"node,omitempty"` // that had the replica, for SourceSurvivor
	// Newest is the time of the newest write that the group is known to have, in Unix milliseconds; 0 if there is none.
	// For SourceBackup it is when the backup was taken. Later writes may be lost, unless the source is SourceMajority.
	Newest int64 `json:"newest,omitempty"`
}

// RecoveredBucket is a bucket on which group 0 and its metadata group disagreed.
type RecoveredBucket struct {
	ID   ident.ID `json:"id"`
	Name string   `json:"name"`
	// Renamed means that only the metadata group had the bucket, so it got a new name. Otherwise only group 0 had it: its
	// objects are lost, and it was recreated empty.
	Renamed bool `json:"renamed,omitempty"`
}

// RecoveryTime returns when the last disaster recovery began, in Unix milliseconds, or 0 if there was
// none. It stays after the recovery has ended. A recovery may take a change log's positions back, so
// event IDs and sequencers start with this time.
func (v *View) RecoveryTime() int64 {
	if v.Recovery == nil {
		return 0
	}
	return v.Recovery.Began
}

// Excluded reports whether a recovery has shut a node out. Such a node stays in the map until it is replaced or removed.
func (v *View) Excluded(n ident.Node) bool { return v.Recovery != nil && v.Recovery.Excludes(n) }

// GivenUp reports whether a recovery has shut a drive out, alone or with its node.
func (v *View) GivenUp(d *Drive) bool { return v.Excluded(d.Node) || v.excludesDrive(d.UUID) }

func (v *View) excludesDrive(uuid ident.ID) bool {
	return v.Recovery != nil && slices.Contains(v.Recovery.LostDrives, uuid)
}

func (s *State) putRecovery(r *Recovery) {
	s.view.Recovery = r
	s.put(keyRecovery, r)
}
