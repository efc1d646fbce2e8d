package placement

import (
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

// oneGroup is a table with a single placement group at 8+4, and no limit on its shards in a rack.
// That is the state after a rebuild has crowded some other group.
type oneGroup struct {
	Input
	pg    *cluster.PG
	racks int
}

const nodesPerRack = 9

// newOneGroup puts so many shards on the first drives of each rack. Each node has one drive.
func newOneGroup(t *testing.T, shards ...int) *oneGroup {
	p, racks := profile(8, 4), len(shards)
	g := &oneGroup{Input: inRacks(t, p, racks, racks*nodesPerRack, 1).input(), racks: racks}
	v := *g.View
	v.PGs = slices.Clone(v.PGs[:1])
	g.View, g.pg = &v, &v.PGs[0]
	g.pg.Drives = nil
	for rack, count := range shards {
		for i := range count {
			g.pg.Drives = append(g.pg.Drives, g.drive(rack, i))
		}
	}
	g.Balance = false
	g.fixed = map[erasure.Profile]policy{p: {limits: limits{1, 1, 12, 12}, lowest: [levelRoot]int{levelNode: 1, levelRack: (11 + racks) / racks}}}
	return g
}

func (g *oneGroup) drive(rack, index int) ident.Drive { return ident.Drive(index*g.racks + rack + 1) }

func (g *oneGroup) slotIn(rack int) int { return slices.Index(g.pg.Drives, g.drive(rack, 0)) }

// arrives makes the first slot of a rack the target of an unfinished move from another rack, or the same.
func (g *oneGroup) arrives(from, to int, reason cluster.MoveReason) {
	g.pg.Moves = []cluster.Move{{Slot: uint8(g.slotIn(to)), Sources: []ident.Drive{g.drive(from, nodesPerRack-1)}, Reason: reason, Epoch: 1}}
}

func (g *oneGroup) fillRack(rack int) {
	for i := range nodesPerRack {
		g.Working[g.drive(rack, i)] = Space{Used: g.Working[g.drive(rack, i)].Used}
	}
}

// targetRacks returns the racks to which the plan moves slots.
func (g *oneGroup) targetRacks() (racks []int) {
	for _, m := range Plan(g.Input).Moves {
		racks = append(racks, int(m.To-1)%g.racks)
	}
	return racks
}

func TestOneGroupIsWeakenedOnlyByMovesThatExposeItFurther(t *testing.T) {
	for _, tc := range []struct {
		shards  []int // A shard moves from the first rack to the second.
		weakens bool
	}{
		{[]int{4, 4, 4}, true},
		{[]int{3, 3, 3, 3}, false},
		{[]int{2, 2, 2, 2, 2, 2}, true},
		{[]int{2, 1, 2, 2, 2, 2, 1}, false},
		{[]int{5, 3, 4}, false},
		{[]int{5, 4, 3}, false}, // The racks only change places.
		{[]int{3, 4, 5}, true},  // The group would need two racks.
		{[]int{6, 4, 2}, true},
		{[]int{3, 5, 4}, true}, // It would be two moves away from safety.
		{[]int{8, 4}, false},   // Two racks can never protect it.
	} {
		g := newOneGroup(t, tc.shards...)
		p := newPlanner(g.Input)
		if got := p.weakens(g.pg, 0, p.byID[g.drive(1, nodesPerRack-1)]); got != tc.weakens {
			t.Errorf("%v: weakens is %t", tc.shards, got)
		}
	}
}

func TestOneGroupKeepsABalanceMoveToAFullDriveInItsRack(t *testing.T) {
	g := newOneGroup(t, 4, 4, 4)
	g.arrives(0, 0, cluster.MoveBalance)
	g.Working[g.drive(0, 0)] = Space{}
	if racks := g.targetRacks(); !slices.Equal(racks, []int{0}) {
		t.Errorf("with room in its rack, the slot goes to %v", racks)
	}
	g.fillRack(0)
	if res := Plan(g.Input); len(res.Moves) > 0 || res.Stuck != 1 {
		t.Errorf("without room: %+v", res)
	}
}

func TestOneGroupReversesARebuildUnlessThatCrowdsTheReturnedDrivesRack(t *testing.T) {
	for _, tc := range []struct{ shards, want []int }{{[]int{3, 5, 4}, []int{0}}, {[]int{4, 4, 4}, nil}} {
		g := newOneGroup(t, tc.shards...)
		g.arrives(0, 1, cluster.MoveRebuild)
		if racks := g.targetRacks(); !slices.Equal(racks, tc.want) {
			t.Errorf("%v: the slot goes to %v", tc.shards, racks)
		}
	}
}

func TestOneGroupsDrainWaitsForASafePlaceButItsRebuildDoesNot(t *testing.T) {
	g := newOneGroup(t, 1, 3, 4, 4)
	g.fillRack(0)
	g.arrives(1, 2, cluster.MoveBalance) // Rack 1 has a fourth shard until this ends.
	leaving := g.View.Drives[g.drive(0, 0)]
	leaving.Mode = cluster.ModeDrain
	if res := Plan(g.Input); len(res.Moves) > 0 || blockedBy(res, OtherMove) != 1 {
		t.Errorf("during the other move: %+v", res)
	}
	leaving.Out = true
	if racks := g.targetRacks(); !slices.Equal(racks, []int{1}) {
		t.Errorf("a lost shard goes to %v", racks)
	}
	leaving.Out = false
	g.pg.Moves = nil
	if racks := g.targetRacks(); !slices.Equal(racks, []int{1}) {
		t.Errorf("after the other move, the slot goes to %v", racks)
	}
}
