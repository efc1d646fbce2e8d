package placement

import (
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

// rebuilding has lost drive 1 of twelve nodes at 8+4, so its only targets are drives 2 to 7.
func rebuilding(t *testing.T) *testCluster {
	c := inRacks(t, profile(8, 4), 3, 12, 7)
	c.setOut(true, 1)
	c.start(c.plan().Moves)
	return c
}

func (c *testCluster) planWithSlow(drives ...ident.Drive) []Move {
	in := c.input()
	in.Slow = map[ident.Drive]bool{}
	for _, id := range drives {
		in.Slow[id] = true
	}
	return Plan(in).Moves
}

func (c *testCluster) movesTo(id ident.Drive) (moves []cluster.Move) {
	for _, pg := range c.view().PGs {
		for _, m := range pg.Moves {
			if pg.Drives[m.Slot] == id {
				moves = append(moves, m)
			}
		}
	}
	return moves
}

func TestARebuildBypassesSlowTargetsWhichGetTheirShareAfterwards(t *testing.T) {
	c := rebuilding(t)
	survived, share := c.survives(), c.slotsOn(2)
	c.start(c.planWithSlow(2, 3))
	c.start(c.plan().Moves) // without work, the drives seem prompt again
	if n := len(c.movesTo(2)) + len(c.movesTo(3)); n > 0 || c.survives() != survived {
		t.Fatalf("%d moves to the slow drives; survives %v, was %v", n, c.survives(), survived)
	}
	c.converge()
	if c.slotsOn(2) < share-2 {
		t.Fatalf("the drive has %d of its %d slots", c.slotsOn(2), share)
	}
}

func TestARebuildBypassesASlowTargetOnlyOnce(t *testing.T) {
	c := rebuilding(t)
	c.start(c.planWithSlow(2))
	c.start(c.planWithSlow(3))
	if len(c.movesTo(2)) > 0 || len(c.movesTo(3)) == 0 {
		t.Fatalf("%d moves to the first slow drive, %d to the second", len(c.movesTo(2)), len(c.movesTo(3)))
	}
	for _, m := range c.movesTo(3) {
		if len(m.Sources) != 2 {
			t.Fatalf("%+v stays", m)
		}
	}
}

func TestSlowTargetsStayIfTheyAreMany(t *testing.T) {
	if moves := rebuilding(t).planWithSlow(2, 3, 4); len(moves) > 0 {
		t.Errorf("%d moves", len(moves))
	}
}

func TestASlowNodeIsBypassedAlsoWhenItIsTheLastTarget(t *testing.T) {
	c := inRacks(t, profile(8, 4), 3, 24, 2)
	survived, slow := c.survives(), c.drivesOf(4)
	c.setOut(true, c.drivesOf(1)...)
	moves := c.plan().Moves
	toSlow := func(m Move) bool { return slices.Contains(slow, m.To) }
	c.start(slices.DeleteFunc(slices.Clone(moves), toSlow))
	c.finish(all)
	c.start(slices.DeleteFunc(moves, func(m Move) bool { return !toSlow(m) }))
	before := len(c.movesTo(slow[0]))
	c.start(c.planWithSlow(slow...))
	if n := len(c.movesTo(slow[0])); before == 0 || n > 0 || c.survives() != survived {
		t.Fatalf("%d of %d moves stay; survives %v, was %v", n, before, c.survives(), survived)
	}
}

func TestADrainBypassesASlowTargetOnceItsSourceIsDead(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 3)
	c.setMode(cluster.ModeDrain, 1)
	c.start(c.plan().Moves)
	for _, dead := range []bool{false, true} {
		c.setOut(dead, 1)
		c.start(c.planWithSlow(2))
		if n := len(c.movesTo(2)); (n == 0) != dead {
			t.Errorf("dead %t: %d moves to the slow drive", dead, n)
		}
	}
}

func TestASlowTargetStaysIfEveryOtherProtectsLess(t *testing.T) {
	c := inRacks(t, profile(3, 3), 5, 6, 2) // 2+1+1+1+1 shards survive two racks
	c.setRack(c.addNode(equal(2)...), 1)
	c.converge()
	survived, drives := c.survives(), c.drivesOf(3)
	c.setOut(true, drives[0])
	c.start(c.plan().Moves)
	c.start(c.planWithSlow(drives[1]))
	if c.survives() != survived {
		t.Fatalf("survives %v, was %v", c.survives(), survived)
	}
}
