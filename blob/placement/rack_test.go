package placement

import (
	"math/rand/v2"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

func TestALostRackIsGivenUpAndANewOneRestoresTheSpread(t *testing.T) {
	seeds(t, 40, func(t *testing.T, r *rand.Rand) {
		p, racks := profile(uint8(2+r.IntN(3)), 2), 3
		perRack := (p.N()+1)/2 + r.IntN(2) // two racks have a node for each shard
		c := newCluster(t, p, 64, slices.Repeat([][]uint64{equal(1 + r.IntN(2))}, racks*perRack)...)
		for i := range racks * perRack {
			c.setRack(ident.Node(i+1), i/perRack)
		}
		c.converge()
		spread := c.mostIn(rackOf, 0)

		var lost []ident.Node
		for i := range perRack {
			lost = append(lost, ident.Node(i+1))
		}
		for _, id := range c.drivesOf(lost...) {
			c.frozen[id] = true
		}
		if r.IntN(2) == 0 {
			c.setOut(true, c.drivesOf(lost...)...)
		}
		c.converge()
		if c.mostIn(rackOf, 0) != spread {
			t.Fatal("the other racks are crowded before the lost one is given up")
		}

		crowded := 0
		for left := lost; len(left) > 0; { // in batches, whose moves may still run
			n := 1 + r.IntN(len(left))
			drives := c.drivesOf(left[:n]...)
			left = left[n:]
			if r.IntN(3) == 0 {
				for _, id := range drives {
					c.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: id, Incarnation: 1, State: cluster.DriveFenced}})
				}
				c.setOut(true, drives...)
			} else if check := CheckDrain(c.input(), drives); len(check.Blocked) > 0 {
				t.Fatalf("the drain of %v is refused: %v", drives, check.Blocked)
			} else {
				c.setMode(cluster.ModeDrain, drives...)
			}
			in := c.input()
			res := Plan(in)
			c.checkMoves(in, res.Moves)
			c.start(res.Moves)
			c.finish(func() bool { return r.IntN(2) == 0 })
			crowded += res.Crowded
		}
		res := c.converge()
		if left := c.slotsOn(c.drivesOf(lost...)...); left > 0 || len(res.Blocked) > 0 {
			t.Fatalf("%d slots stay in the lost rack; blocked %v", left, res.Blocked)
		}
		if most := c.mostIn(rackOf, 0); most != (p.N()+1)/2 || c.mostIn(nodeOf, 0) != 1 || crowded > 0 != (most > spread) {
			t.Fatalf("up to %d shards in a rack, %d before, and %d on a node; %d moves crowd a rack", most, spread, c.mostIn(nodeOf, 0), crowded)
		}

		for range spread {
			c.setRack(c.addNode(terabyte), racks)
		}
		c.converge()
		if c.mostIn(rackOf, 0) != spread {
			t.Fatalf("with a new rack: up to %d shards in a rack, want %d", c.mostIn(rackOf, 0), spread)
		}
	})
}

func TestGivingUpARackNeverPutsTwoShardsOnANode(t *testing.T) {
	c := racked(t, 2, 2, 2)
	lost := c.drivesOf(1, 2)
	c.setOut(true, lost...)
	if res := CheckDrain(c.input(), lost); len(res.Moves) > 0 || blockedBy(res, NoDomain) != c.slotsOn(lost...) {
		t.Fatalf("%d moves, blocked %v", len(res.Moves), res.Blocked)
	}
}
