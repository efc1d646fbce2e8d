package placement

import (
	"math"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

func TestASpareNodeTakesTheSlotsOfADeadOne(t *testing.T) {
	c := uniform(t, profile(4, 2), 7, 2)
	dead := c.drivesOf(3)
	want := c.slotsOn(dead...)
	c.setOut(true, dead...)
	in := c.input()
	in.Drain, in.Balance = false, false
	res := Plan(in)
	if len(res.Moves) != want || len(res.Blocked) > 0 {
		t.Fatalf("%d moves, blocked %v; want %d moves", len(res.Moves), res.Blocked, want)
	}
	for _, m := range res.Moves {
		if m.Reason != cluster.MoveRebuild || m.Bytes != slotSize {
			t.Fatalf("move %+v, want a rebuild of %d bytes", m, slotSize)
		}
	}
	c.start(res.Moves)
	if more := c.converge(); len(more.Moves) > 0 || c.mostIn(nodeOf, 0) != 1 {
		t.Fatalf("%d further moves, up to %d shards on a node", len(more.Moves), c.mostIn(nodeOf, 0))
	}
}

func TestADeadNodeIsNotRebuiltByDoublingUp(t *testing.T) {
	c := uniform(t, profile(4, 2), 6, 2)
	c.setOut(true, c.drivesOf(3)...)
	if res := c.plan(); len(res.Moves) > 0 || blockedBy(res, NoDomain) != len(c.view().PGs) {
		t.Fatalf("%d moves, blocked %v", len(res.Moves), res.Blocked)
	}
	c.addDrive(2, terabyte)
	c.converge()
	if on := c.slotsOn(13); on < len(c.view().PGs)/3-1 {
		t.Fatalf("a new drive got %d slots while a node was dead", on)
	}
	c.addNode(equal(2)...)
	if res := c.converge(); len(res.Blocked) > 0 || c.slotsOn(c.drivesOf(3)...) > 0 {
		t.Fatalf("blocked %v with a new node", res.Blocked)
	}
}

func TestAFailedDriveIsRebuiltOnItsNodeWhenNoOtherIsFree(t *testing.T) {
	c := uniform(t, profile(4, 2), 6, 3)
	c.setOut(true, 1)
	res := c.converge()
	if on2, on3 := c.slotsOn(2), c.slotsOn(3); len(res.Blocked) > 0 || on2+on3 != len(c.view().PGs) || max(on2-on3, on3-on2) > 1 {
		t.Fatalf("blocked %v, the other drives have %d and %d slots", res.Blocked, on2, on3)
	}
}

func TestTheLeastRedundantGroupsComeFirst(t *testing.T) {
	c := uniform(t, profile(4, 2), 9, 1)
	c.setOut(true, 1, 2)
	c.setMode(cluster.ModeDrain, 3)
	var order []int
	for _, m := range c.plan().Moves {
		drives := c.view().PGs[m.PG].Drives
		switch {
		case m.Reason != cluster.MoveRebuild:
			order = append(order, 2)
		case slices.Contains(drives, 1) && slices.Contains(drives, 2):
			order = append(order, 0)
		default:
			order = append(order, 1)
		}
	}
	if got := slices.Compact(order); !slices.Equal(got, []int{0, 1, 2}) {
		t.Fatalf("order %v, want two lost shards (0), one lost shard (1), drains (2)", got)
	}
}

func TestARebuildIsRevertedWhenItsDriveReturns(t *testing.T) {
	c := uniform(t, profile(4, 2), 8, 2)
	before := c.view().PGs
	c.setOut(true, c.drivesOf(3)...)
	c.start(c.plan().Moves)
	c.setOut(false, c.drivesOf(3)...)
	for _, m := range c.converge().Moves {
		if m.Reason != cluster.MoveRevert {
			t.Fatalf("move %+v, want only reverts", m)
		}
	}
	if !slices.EqualFunc(before, c.view().PGs, func(a, b cluster.PG) bool { return slices.Equal(a.Drives, b.Drives) }) {
		t.Fatal("the table is not as it was")
	}
}

func TestASlotGoesBackToItsSourceWhenTheTargetDies(t *testing.T) {
	c := uniform(t, profile(2, 2), 6, 1)
	node := c.addNode(terabyte)
	first := c.plan().Moves
	c.start(first)
	c.setOut(true, c.drivesOf(node)...)
	back := c.plan().Moves
	for _, m := range first {
		want := cluster.SlotMove{PG: m.PG, Slot: m.Slot, From: m.To, To: m.From, Reason: cluster.MoveRevert}
		if !slices.ContainsFunc(back, func(b Move) bool { return b.SlotMove == want }) {
			t.Fatalf("no move %+v", want)
		}
	}
}

func TestARebuildWaitsForTheSourceOfAnotherMove(t *testing.T) {
	c := uniform(t, profile(4, 2), 6, 2)
	c.addNode(equal(2)...)
	c.start(c.plan().Moves)
	c.setOut(true, c.drivesOf(1)...)
	res := c.plan()
	if blockedBy(res, OtherMove) == 0 || blockedBy(res, NoDomain) > 0 {
		t.Fatalf("blocked %v, want slots that wait for other moves", res.Blocked)
	}
	if res = c.converge(); len(res.Blocked) > 0 {
		t.Fatalf("blocked %v after the moves have ended", res.Blocked)
	}
}

func TestASlotWithTooManySourcesWaits(t *testing.T) {
	c := newCluster(t, profile(1, 1), 1, slices.Repeat([][]uint64{equal(1)}, 12)...)
	for range cluster.MaxMoveSources {
		c.setOut(true, c.view().PGs[0].Drives[0])
		c.start(c.plan().Moves)
	}
	c.setOut(true, c.view().PGs[0].Drives[0])
	if res := c.plan(); len(res.Moves) > 0 || blockedBy(res, OtherMove) != 1 {
		t.Fatalf("plan %+v", res)
	}
}

func TestASingleNodeGrowsIntoACluster(t *testing.T) {
	c := uniform(t, profile(2, 2), 1, 4)
	for _, step := range []struct{ drives, most int }{{1, 4}, {4, 2}, {4, 1}, {4, 1}} {
		c.addNode(equal(step.drives)...)
		c.converge()
		if slots, _ := c.worstShare(); c.mostIn(nodeOf, 0) != step.most || slots > 2 {
			t.Fatalf("%d nodes: up to %d shards on a node, want %d; a drive is %.1f slots off", len(c.view().Nodes), c.mostIn(nodeOf, 0), step.most, slots)
		}
	}
}

func TestGrowthKeepsDataAndParityEven(t *testing.T) {
	c := uniform(t, profile(4, 2), 6, 2)
	for range 6 {
		c.addNode(terabyte, 2*terabyte)
		c.converge()
	}
	data := map[ident.Drive]float64{}
	for _, pg := range c.view().PGs {
		for _, id := range pg.Drives[:4] {
			data[id]++
		}
	}
	for id, load := range c.view().Loads() {
		if math.Abs(data[id]-float64(load.Slots)*4/6) > 2 {
			t.Errorf("drive %d has %v data slots of %d", id, data[id], load.Slots)
		}
	}
}

func TestOneSlotOfImbalanceMovesNothing(t *testing.T) {
	c := uniform(t, profile(2, 2), 8, 1)
	for shifted := range 2 {
		pgs := c.view().PGs
		pg := pgs[slices.IndexFunc(pgs, func(pg cluster.PG) bool { return slices.Contains(pg.Drives, 1) && !slices.Contains(pg.Drives, 2) })]
		c.start([]Move{{SlotMove: cluster.SlotMove{PG: pg.ID, Slot: uint8(slices.Index(pg.Drives, 1)), From: 1, To: 2}}})
		c.finish(all)
		if moves := c.plan().Moves; len(moves) != shifted {
			t.Fatalf("drives are %d slots off: %d moves", shifted+1, len(moves))
		}
	}
}

func TestAFrozenDriveOnlyDrains(t *testing.T) {
	c := uniform(t, profile(2, 2), 6, 2)
	c.addNode(equal(2)...)
	c.frozen[1], c.frozen[13] = true, true
	on := c.slotsOn(1)
	c.converge()
	if c.slotsOn(1) != on || c.slotsOn(13) != 0 || c.slotsOn(14) == 0 {
		t.Fatalf("slots: %v", c.view().Loads())
	}
	c.setMode(cluster.ModeDrain, 1)
	in := c.input()
	in.Drain = false
	if slices.ContainsFunc(Plan(in).Moves, func(m Move) bool { return m.From == 1 }) {
		t.Fatal("drained without Input.Drain")
	}
	c.converge()
	if c.slotsOn(1, 13) != 0 {
		t.Fatalf("slots after the drain: %v", c.view().Loads())
	}
}

// racked returns a 4+2 cluster with racks of the given numbers of nodes.
func racked(t *testing.T, racks ...int) *testCluster {
	t.Helper()
	var of []int
	for rack, nodes := range racks {
		of = append(of, slices.Repeat([]int{rack}, nodes)...)
	}
	c := uniform(t, profile(4, 2), len(of), 2)
	for i, rack := range of {
		if moves := c.plan().Moves; len(moves) > 0 {
			t.Fatalf("%d moves before every node has a rack", len(moves))
		}
		c.setRack(ident.Node(i+1), rack)
	}
	c.converge()
	if slots, _ := c.worstShare(); c.mostIn(rackOf, 0) != 2 || c.mostIn(nodeOf, 0) != 1 || slots > 2 {
		t.Fatalf("up to %d shards in a rack and %d on a node; a drive is %.1f slots off", c.mostIn(rackOf, 0), c.mostIn(nodeOf, 0), slots)
	}
	return c
}

func TestOnlyTheRebuildOfAPartOfARackMayCrowdAnother(t *testing.T) {
	c := racked(t, 2, 3, 4)
	if res := CheckDrain(c.input(), c.drivesOf(1)); blockedBy(res, NoDomain) != len(c.view().PGs) {
		t.Fatalf("drain: blocked %v", res.Blocked)
	}
	c.setOut(true, c.drivesOf(1, 2)...)
	if res := c.plan(); len(res.Moves) > 0 || blockedBy(res, NoDomain) != 2*len(c.view().PGs) {
		t.Fatalf("a whole rack: %d moves, blocked %v", len(res.Moves), res.Blocked)
	}
	c.setOut(false, c.drivesOf(2)...)
	if res := c.converge(); len(res.Blocked) > 0 || c.mostIn(rackOf, 0) != 3 || c.mostIn(nodeOf, 0) != 1 {
		t.Fatalf("one node: blocked %v, up to %d shards in a rack", res.Blocked, c.mostIn(rackOf, 0))
	}
	c.setOut(false, c.drivesOf(1)...)
	c.converge()
	if c.mostIn(rackOf, 0) != 2 {
		t.Fatalf("the node has returned: up to %d shards in a rack", c.mostIn(rackOf, 0))
	}
}

func TestNoDriveIsPlannedPastNinetyPercent(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 1)
	spare := c.drivesOf(c.addNode(100 * slotSize))[0]
	c.setOut(true, 1)
	res := c.plan()
	if len(res.Moves) != 90 || blockedBy(res, NoSpace) != len(c.view().PGs)-90 {
		t.Fatalf("%d moves, blocked %v", len(res.Moves), res.Blocked)
	}
	c.start(res.Moves[:50])
	if res = c.plan(); len(res.Moves) != 40 {
		t.Fatalf("%d moves with 50 incoming, want 40", len(res.Moves))
	}
	c.converge()
	if c.slotsOn(spare) != 90 {
		t.Fatalf("%d slots on the spare", c.slotsOn(spare))
	}
}

func TestBalancingLeavesAFullDriveAlone(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 1)
	c.addNode(terabyte)
	c.free[5] = 10 * slotSize
	if moves := c.plan().Moves; len(moves) != 9 {
		t.Fatalf("%d moves to a drive with room for 9", len(moves))
	}
}

func TestCheckDrain(t *testing.T) {
	c := uniform(t, profile(4, 2), 6, 2)
	if res := CheckDrain(c.input(), c.drivesOf(1)); blockedBy(res, NoDomain) != len(c.view().PGs) {
		t.Fatalf("to five nodes: blocked %v", res.Blocked)
	}
	c.free[2] = 20 * slotSize
	if res := CheckDrain(c.input(), []ident.Drive{1}); blockedBy(res, NoSpace) == 0 {
		t.Fatalf("to a full drive: blocked %v", res.Blocked)
	}
	clear(c.free)
	c.addNode(equal(2)...)
	c.start(c.plan().Moves)
	res := CheckDrain(c.input(), c.drivesOf(1))
	if len(res.Blocked) > 0 || len(res.Moves) != c.slotsOn(c.drivesOf(1)...) {
		t.Fatalf("behind other moves: %d moves, blocked %v", len(res.Moves), res.Blocked)
	}
	if c.view().Drives[1].Mode != cluster.ModeIn {
		t.Fatal("the view was changed")
	}

	c = uniform(t, profile(4, 2), 6, 2)
	c.setOut(true, c.drivesOf(6)...)
	if res := CheckDrain(c.input(), []ident.Drive{1}); len(res.Blocked) > 0 {
		t.Fatalf("a dead node blocks the drain of a drive elsewhere: %v", res.Blocked)
	}
}

func TestSharesFollowCapacityUpToOneShardOfEachGroup(t *testing.T) {
	c := newCluster(t, profile(1, 1), 0, []uint64{30, 10}, []uint64{2}, []uint64{1, 1}, []uint64{7})
	c.setMode(cluster.ModeDrain, 6)
	shares := Shares(c.input())
	for id, want := range []float64{0, 0.375, 0.125, 0.25, 0.125, 0.125, 0} {
		if got := shares[ident.Drive(id)]; math.Abs(got-want) > 1e-6 {
			t.Errorf("drive %d: share %v, want %v", id, got, want)
		}
	}
}
