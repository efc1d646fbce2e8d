// Package placement plans which slots of placement groups move to which drives. It is pure: equal inputs give equal
// plans. Plans are proposed as explicit moves, so the algorithm is not part of any format.
//
// plan.go has the entry points; topology.go the failure domains; policy.go their limits; set.go the shares of the drives;
// peak.go keeps moves from lowering the usable space; rackgoal.go remembers protection; slow.go bypasses slow targets;
// space.go the sizes of slots; target.go chooses a drive for a slot; evacuate.go plans rebuilds and drains; balance.go
// the other moves; newpgs.go new placement groups. docs/formats/cluster.md states the rules.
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
	Crowded int // moves off drives that were given up, which exceed a rack's limit for lack of another place
}
