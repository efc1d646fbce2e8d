package cluster

import (
	"slices"

	"objstore/internal/ident"
)

// Limits of moves.
const (
	MaxMovesPerCommand = 2048
	MaxMoveSources     = 8
)

// Cluster-wide settings that steer moves and deletion.
const (
	// SettingRebalance is empty, RebalancePaused or RebalanceCancelled.
	SettingRebalance = "rebalance"
	// RebalancePaused stops all moves except rebuilds.
	RebalancePaused = "paused"
	// RebalanceCancelled means that no balance moves are started.
	RebalanceCancelled = "cancelled"

	// SettingRecovery is not empty from a disaster recovery until the operator ends it.
	SettingRecovery = "recovery"
)

// DriveMode is the operator's choice of whether a drive holds data.
type DriveMode uint8

// The modes of a drive.
const (
	ModeIn      DriveMode = iota // holds its share of the data
	ModeStandby                  // joined before the cluster could move data, and gets none
	ModeDrain                    // gives up its data and metadata replicas
)

var driveModes = [...]string{"in", "standby", "drain"}

func (m DriveMode) String() string {
	if int(m) < len(driveModes) {
		return driveModes[m]
	}
	return "unknown"
}

// MoveReason says why a slot moves.
type MoveReason uint8

// The reasons for a move.
const (
	MoveRebuild MoveReason = iota // its drive is out
	MoveDrain                     // its drive is being drained
	MoveBalance                   // to even out the drives, or to spread the PG over more failure domains
	MoveRevert                    // back to the drive that an unfinished move took it from
)

var moveReasons = [...]string{"rebuild", "drain", "balance", "revert"}

func (r MoveReason) String() string {
	if int(r) < len(moveReasons) {
		return moveReasons[r]
	}
	return "unknown"
}

// Move is an unfinished move of one slot of a placement group. New shards go to the slot's drive in PG.Drives, the
// target. An older shard is on the target or on one of the sources.
type Move struct {
	Slot    uint8
	Sources []ident.Drive // in the order in which they held the slot
	Epoch   uint64        // map epoch at which the target got the slot
	Reason  MoveReason
	Done    []ident.Group `json:",omitempty"` // metadata groups whose shards are all on the target, in order
}

// SlotMove asks for a slot to be given to another drive.
type SlotMove struct {
	PG     ident.PG    `json:"pg"`
	Slot   uint8       `json:"slot"`
	From   ident.Drive `json:"from"`
	To     ident.Drive `json:"to"`
	Reason MoveReason  `json:"reason"`
}

// FinishedMove names a move. It matches nothing once the slot has moved again.
type FinishedMove struct {
	PG    ident.PG `json:"pg"`
	Slot  uint8    `json:"slot"`
	Epoch uint64   `json:"epoch"`
}

// Move returns the unfinished move of a slot, or nil.
func (p *PG) Move(slot uint8) *Move {
	for i := range p.Moves {
		if p.Moves[i].Slot == slot {
			return &p.Moves[i]
		}
	}
	return nil
}

// Holders returns every drive that may have a slot's shard: the sources of its move, oldest first, and then the slot's
// drive. A shard is copied before its old copy is deleted, so a search in this order finds it. Do not change the result.
func (p *PG) Holders(slot uint8) []ident.Drive {
	if m := p.Move(slot); m != nil {
		return append(slices.Clip(m.Sources), p.Drives[slot])
	}
	return p.Drives[slot : slot+1 : slot+1]
}

// SourcesAfter returns the sources that a slot has once it moves to a drive. The first removed source stays, because
// nothing else records that its shards are still to be rebuilt.
func (v *View) SourcesAfter(p *PG, slot uint8, to ident.Drive) (sources []ident.Drive) {
	hasRemoved := false
	for _, id := range p.Holders(slot) {
		removed := v.Drives[id].State == DriveRemoved
		if id != to && (!removed || !hasRemoved) {
			sources = append(sources, id)
		}
		hasRemoved = hasRemoved || removed
	}
	return sources
}

// Failed reports whether the cluster no longer counts on the drive's shards. They may still be readable.
func (d *Drive) Failed() bool { return d.Out || d.State != DriveActive }

// TakesData reports whether slots may move to the drive.
func (d *Drive) TakesData() bool { return !d.Failed() && d.Mode == ModeIn }

// hasLayout reports whether a field is set that needs format.Moves.
func (d Drive) hasLayout() bool { return d.Mode != ModeIn || d.DownSince != 0 || d.Out || d.Sweep != 0 }

// Placed reports whether a slot belongs to this incarnation of a drive. Only then does the drive's acknowledgement count.
func (v *View) Placed(pg ident.PG, slot uint8, drive ident.Drive, incarnation ident.Incarnation) bool {
	return int(pg) < len(v.PGs) && int(slot) < len(v.PGs[pg].Drives) && v.PGs[pg].Drives[slot] == drive && v.Current(drive, incarnation)
}

// Rebuilds reports whether a move restores redundancy. A pause does not stop such a move.
func (v *View) Rebuilds(m *Move) bool {
	return m.Reason == MoveRebuild || slices.ContainsFunc(m.Sources, func(id ident.Drive) bool { return v.Drives[id].Failed() })
}

// Urgent reports whether a move of p runs during a pause: it is a rebuild, or a rebuild may be waiting for the failure
// domain that it vacates.
func (v *View) Urgent(p *PG, m *Move) bool {
	return v.Rebuilds(m) || slices.ContainsFunc(p.Drives, func(id ident.Drive) bool { return v.Drives[id].Out })
}

// Paused reports whether the operator has paused the moves that are not rebuilds.
func (v *View) Paused() bool { return v.Setting[SettingRebalance] == RebalancePaused }

// Recovering reports whether a disaster recovery is open. No shard may be deleted until it ends.
func (v *View) Recovering() bool { return v.Setting[SettingRecovery] != "" }

// DriveLoad is what the table gives one drive.
type DriveLoad struct {
	Slots    int // including those in Incoming
	Incoming int // moves whose target it is
	Outgoing int // moves of which it is a source
}

// Loads returns the load of every drive that has one. It reads the whole table.
func (v *View) Loads() map[ident.Drive]DriveLoad {
	loads := make(map[ident.Drive]DriveLoad, len(v.Drives))
	for i := range v.PGs {
		p := &v.PGs[i]
		for slot, id := range p.Drives {
			load := loads[id]
			load.Slots++
			m := p.Move(uint8(slot))
			if m != nil {
				load.Incoming++
			}
			loads[id] = load
		}
		for _, m := range p.Moves {
			for _, id := range m.Sources {
				load := loads[id]
				load.Outgoing++
				loads[id] = load
			}
		}
	}
	return loads
}
