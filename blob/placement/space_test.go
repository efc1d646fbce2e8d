package placement

import (
	"math/rand/v2"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

func TestSpaceOfLeavesOutWhatTheStoreRefuses(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ free, reserve, want uint64 }{
		{100 * mib, 20 * mib, 76 * mib},
		{33 * mib, 30 * mib, 0}, // no segment fits
		{1 * mib, 30 * mib, 0},
	} {
		if got := SpaceOf(7, c.free, c.reserve); got != (Space{Used: 7, Free: c.want}) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

// advance copies a random part of what is left of each move, as far as its target has room. Group 1
// has no data, so it has done its part at once. Complete moves end if end is set.
func (c *testCluster) advance(r *rand.Rand, end bool) {
	in := c.input()
	var started, complete []cluster.FinishedMove
	for _, pg := range in.View.PGs {
		for _, m := range pg.Moves {
			id, to := cluster.FinishedMove{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch}, pg.Drives[m.Slot]
			space := in.Working[to]
			bytes := min(r.Uint64N(2*slotSize), slotSize-c.copied[id], space.Free)
			space.Free -= bytes
			in.Working[to], started = space, append(started, id)
			c.copied[id] += bytes
			if c.copied[id] == slotSize && end {
				complete = append(complete, id)
			}
		}
	}
	c.exec(cluster.Command{Op: cluster.OpFinishMoves, Group: 1, Finished: started})
	c.exec(cluster.Command{Op: cluster.OpFinishMoves, Group: 2, Finished: complete})
}

// nearlyFull returns a cluster of equal drives that are 60 to 95 % full, and their capacity.
func nearlyFull(t *testing.T, r *rand.Rand) (*testCluster, uint64) {
	const pgs = 128
	p := profile(uint8(1+r.IntN(3)), uint8(1+r.IntN(2)))
	nodes, drives := p.N()+1+r.IntN(3), 1+r.IntN(2)
	slots := pgs*p.N()/(nodes*drives) + 1
	capacity := uint64(slots) * slotSize * 100 / uint64(60+r.IntN(36))
	return newCluster(t, p, pgs, slices.Repeat([][]uint64{slices.Repeat([]uint64{capacity}, drives)}, nodes)...), capacity
}

// checkRoom checks that the targets of new moves stay within the limit when all their moves end.
func (c *testCluster) checkRoom(moves []Move) {
	c.Helper()
	used := c.used()
	for _, pg := range c.view().PGs {
		for _, m := range pg.Moves {
			used[pg.Drives[m.Slot]] += slotSize - c.copied[cluster.FinishedMove{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch}]
		}
	}
	for _, m := range moves {
		// Slot sizes are estimates, so allow one slot more.
		if limit := maxFill*float64(c.view().Drives[m.To].Capacity) + slotSize; m.Reason != cluster.MoveRevert && float64(used[m.To]) > limit {
			c.Fatalf("%+v fills its target to %d of %d bytes", m, used[m.To], c.view().Drives[m.To].Capacity)
		}
	}
}

func TestMovesStartOnlyIfTheyFitTogether(t *testing.T) {
	seeds(t, 60, func(t *testing.T, r *rand.Rand) {
		c, capacity := nearlyFull(t, r)
		if r.IntN(2) == 0 {
			c.setOut(true, c.drivesOf(1)...)
		} else {
			c.setMode(cluster.ModeDrain, c.drivesOf(1)...)
		}
		for round := range 10 {
			if round == 5 {
				c.addNode(capacity / uint64(1+r.IntN(4)))
			}
			moves := c.plan().Moves
			c.start(moves)
			c.checkRoom(moves)
			c.advance(r, r.IntN(2) == 0)
		}
	})
}

func TestAMoveToAFullDriveIsRedirectedOrReported(t *testing.T) {
	seeds(t, 60, func(t *testing.T, r *rand.Rand) {
		c, capacity := nearlyFull(t, r)
		if r.IntN(2) == 0 {
			c.setOut(true, c.drivesOf(1)...)
		}
		c.addNode(capacity)
		full := map[ident.Drive]bool{}
		for range 6 {
			res := c.plan()
			c.start(res.Moves)
			stuck := 0
			for id := range full {
				stuck += c.view().Loads()[id].Incoming
			}
			if res.Stuck < stuck || blockedBy(res, NoSpace) < stuck {
				t.Fatalf("%d moves have a full target, but the plan reports %d and %v", stuck, res.Stuck, res.Blocked)
			}
			c.advance(r, true)
			if len(res.Moves) > 0 { // a foreign file leaves a target some room, but not enough
				to := res.Moves[r.IntN(len(res.Moves))].To
				c.free[to], full[to] = r.Uint64N(slotSize/4), true
			}
		}

		for range c.view().Profile.N() {
			c.addNode(4 * capacity)
		}
		res := c.plan()
		c.start(res.Moves)
		for id := range full {
			if left := c.view().Loads()[id].Incoming; left > 0 || res.Stuck > 0 {
				t.Fatalf("%d moves stay on drive %d although others have room; %d are stuck", left, id, res.Stuck)
			}
		}
		if res := c.converge(); len(res.Blocked) > 0 {
			t.Fatalf("blocked %v although there is room", res.Blocked)
		}
	})
}

func TestMovesLeaveADriveBeforeItIsFull(t *testing.T) {
	c := uniform(t, profile(2, 2), 6, 1)
	c.setOut(true, 6)
	c.start(c.plan().Moves)
	c.free[5] = 3 * slotSize
	res := c.plan()
	c.start(res.Moves)
	if len(res.Moves) == 0 || res.Stuck > 0 || c.view().Loads()[5].Incoming > 0 {
		t.Fatalf("%d moves, %d stuck, load %+v", len(res.Moves), res.Stuck, c.view().Loads()[5])
	}
}

func TestBytesThatHaveArrivedAreNoLackOfSpace(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 1)
	c.addNode(150 * slotSize) // for the 128 slots of drive 4
	c.setOut(true, 4)
	c.start(c.plan().Moves[:100])
	for _, pg := range c.view().PGs {
		for _, m := range pg.Moves {
			c.copied[cluster.FinishedMove{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch}] = slotSize / 3
		}
	}
	if res := c.plan(); blockedBy(res, NoSpace) > 0 || blockedBy(res, OtherMove) == 0 {
		t.Fatalf("%d moves, blocked %v; want slots that wait for the other moves", len(res.Moves), res.Blocked)
	}
}

func TestAnEmptySetDoesNotHideTheSizeOfAFullOne(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 1)
	empty := slices.Clone(c.view().PGs)
	for i := range empty {
		empty[i].ID, empty[i].Set = ident.PG(len(empty)+i), ident.PG(len(empty))
	}
	c.exec(cluster.Command{Op: cluster.OpAddPGs, PGs: empty})
	spare := c.drivesOf(c.addNode(100 * slotSize))[0]
	c.setOut(true, 1)
	c.start(c.plan().Moves)
	c.finish(all)
	if used := c.used()[spare]; used < 85*slotSize || used > 95*slotSize {
		t.Fatalf("the spare got %d MiB, and has room for 90", used>>20)
	}
}
