// Package placement plans which slots of placement groups move to which drives. It is pure: equal inputs give equal
// plans. Plans are proposed as explicit moves, so the algorithm is not part of any format.
//
// # Limits
//
// Failure domains have three nested levels: racks, nodes and drives. Racks count only when every node
// that holds or takes data has a label. A placement group of n shards has at most one on a drive. The
// lowest limit for a node is ⌈n / number of nodes⌉, and likewise for racks, or higher if the drives
// do not allow that. Dead and draining domains count while they hold slots. So with 4+2 on six nodes,
// a dead node is not rebuilt and a node cannot be drained until a seventh joins.
//
// A move is checked only against the limits of the domains that it enters. A slot that is still
// moving counts for both its source and its target, unless the source has failed.
//
// The planner starts with the highest limits that keep what a profile survives now, and lowers that
// of nodes and then that of racks as far as the protection is worth its cost (policy.go). A limit
// that costs almost nothing and protects no better binds later moves, but starts none.
//
// Whatever the limits, no move weakens its own placement group (protection.go), unless it restores a
// lost shard or drains a drive, and has no other place. If the racks are too uneven for a profile to
// have its shards on separate nodes and also survive a rack, separate nodes come first.
//
// # Steps
//
//  1. Slots leave drives that are out, least redundant groups first. A rebuild may exceed a rack's
//     limit, but never a node's; relocate says when it waits instead. It returns to its drive if that
//     works again, and a slot whose target is out returns to a working source. A move to a nearly full
//     target gets another.
//  2. Slots leave draining and standby drives. They exceed a rack's limit only if the profile then
//     survives as many racks, or if their drive is given up. Result.Crowded counts those that weaken
//     their group. Unfinished rebuilds leave slow targets.
//  3. Slots leave domains that are above their limit, as after racks were labeled.
//  4. Slots go from the drives furthest above their share to those furthest below it. Shares follow
//     capacity, up to the limits. No slot moves to or from a drive that is down but not out.
//
// New placement groups are always added for a new default profile. They are also added when shares
// have become too coarse to balance, if that costs at most 2 % of the usable space. New blobs spread
// evenly over the groups of the default profile, with a preference for healthy ones.
//
// On 100 nodes of 12 drives at 8+4, a new node receives just its share of 1,944 slots. When a node or
// a drive dies, only its slots move, and the busiest node has 1.08 or 1.51 times the mean traffic (go
// test -v -run 'Hundred|OneDrive').
//
// # Files
//
// plan.go has the entry points; topology.go the failure domains; policy.go their limits; set.go the shares of the drives;
// protection.go judges a move by its own placement group;
// peak.go keeps moves from lowering the usable space; rackgoal.go remembers protection; slow.go bypasses slow targets;
// space.go the sizes of slots; target.go chooses a drive for a slot; evacuate.go plans rebuilds and drains; balance.go
// the other moves; newpgs.go new placement groups.
package placement

import (
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

// Space is the use of one drive, in bytes.
type Space struct {
	Used uint64 // by shards
	Free uint64 // that shards may still use
}

// Input is what a plan depends on.
type Input struct {
	View *cluster.View
	// Working has the drives that answer and accept writes now. No slot moves to another drive, and none moves off another
	// drive for the sake of balance.
	Working map[ident.Drive]Space
	// Drain and Balance allow moves for those reasons. Slots of drives that are out always move.
	Drain, Balance bool
	// Slow has the drives that have been far slower than their peers for a while.
	Slow map[ident.Drive]bool

	fixed map[erasure.Profile]policy // policies that a table with a half-planned set must not change
}

// Cause says why a slot cannot leave its drive.
type Cause uint8

// The causes.
const (
	NoDomain  Cause = iota // every other failure domain already has its share of the placement group
	NoSpace                // no drive in a suitable failure domain has room
	OtherMove              // a drive will be available when other moves have ended
)

// Blocked counts the slots that should leave a drive and cannot. If the drive takes data, they are
// balance moves or reversals that cannot finish because it is full.
type Blocked struct {
	Drive ident.Drive
	Cause Cause
	Slots int
}

// Move is a planned move.
type Move struct {
	cluster.SlotMove
	Bytes uint64 // an estimate of the slot's shards
}

// Result is a plan. Every prefix of Moves is safe to start; the least redundant placement groups come first.
type Result struct {
	Moves   []Move
	Blocked []Blocked
	Stuck   int // unfinished moves that have a full target and no other; Blocked includes them
	Crowded int // moves off drives that are drained or given up, which weaken their group for lack of another place
}
