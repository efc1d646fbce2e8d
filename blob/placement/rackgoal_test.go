package placement

import (
	"testing"

	"objstore/cluster"
)

// lopsided survives two racks at 4+2, which costs it far more than a fifth of its space.
func lopsided(t *testing.T) *testCluster {
	c := inRacks(t, profile(4, 2), 6, 6, 1)
	for rack := range 5 {
		c.setRack(c.addNode(equal(2)...), rack)
	}
	c.converge()
	return c
}

func (c *testCluster) expectRackLosses(when string, want int) {
	c.Helper()
	c.converge()
	if got := c.survives()[levelRack][0]; got != want {
		c.Fatalf("%s: survives %d racks, want %d", when, got, want)
	}
	if changes := RackGoals(c.view()); len(changes) > 0 {
		c.Fatalf("%s: the goals keep changing: %v", when, changes)
	}
}

func TestASecondRackIsSurvivedAgainAfterAnOutageOrAWrongLabel(t *testing.T) {
	c := lopsided(t)
	c.expectRackLosses("at first", 2)
	c.setOut(true, 6)
	c.setMode(cluster.ModeDrain, 6)
	c.expectRackLosses("without the sixth rack", 1)
	c.setOut(false, 6)
	c.setMode(cluster.ModeIn, 6)
	c.expectRackLosses("after its return", 2)
	for _, rack := range []int{1, 0} {
		c.setRack(1, rack)
		c.expectRackLosses("after a change of label", 2)
	}
}

func TestARackGoalEndsWhenTooFewRacksAreLeft(t *testing.T) {
	c := lopsided(t)
	c.setRack(6, 0)
	c.expectRackLosses("with five racks", 1)
	c.setRack(c.addNode(terabyte/10), 5)
	c.expectRackLosses("with a tiny sixth rack", 1)
}
