package placement

import (
	"testing"

	"objstore/cluster"
)

func TestRebuildsAndDrainsKeepWhatTheTableSurvivesIfTheyCan(t *testing.T) {
	for name, leave := range map[string]func(*testCluster){
		"rebuild": func(c *testCluster) { c.setOut(true, c.drivesOf(3)[0]) },
		"drain":   func(c *testCluster) { c.setMode(cluster.ModeDrain, c.drivesOf(3)[0]) },
	} {
		c := inRacks(t, profile(3, 3), 5, 6, 2) // 2+1+1+1+1 shards survive two racks
		c.setRack(c.addNode(equal(2)...), 1)
		c.converge()
		survived := c.survives()
		leave(c)
		if res := c.converge(); len(res.Blocked) > 0 || c.survives() != survived {
			t.Errorf("%s: blocked %v; survives %v, was %v", name, res.Blocked, c.survives(), survived)
		}
		c.setOut(true, c.drivesOf(3)...)
		if res := c.converge(); len(res.Blocked) > 0 {
			t.Errorf("%s, with no better target: blocked %v", name, res.Blocked)
		}
	}
}

func TestARackCanBeDrainedIfTheOthersSurviveAsMuch(t *testing.T) {
	for _, tc := range []struct {
		racks   int
		blocked bool
	}{{4, false}, {3, true}} {
		c := inRacks(t, profile(8, 4), tc.racks, 6*tc.racks, 1)
		survived := c.survives()
		for id := range c.view().Drives {
			if rackOf(c.view(), id) == "r0" {
				c.setMode(cluster.ModeDrain, id)
			}
		}
		if res := c.converge(); (len(res.Blocked) > 0) != tc.blocked || c.survives() != survived {
			t.Errorf("%+v: blocked %v; survives %v, was %v", tc, res.Blocked, c.survives(), survived)
		}
	}
}

func TestASmallThirdRackIsNotFilledByProfilesThatFitOnlyOneAtATime(t *testing.T) {
	c := inRacks(t, profile(2, 1), 2, 6, 1)
	c.bytes[0] = terabyte / 6 / uint64(len(c.view().PGs))
	second := c.addPGs(profile(4, 2))
	c.bytes[second[0].Set] = terabyte / 12 / uint64(len(second))
	space := c.usable()
	for range 2 {
		c.setRack(c.addNode(terabyte/10), 2)
	}
	c.converge()
	if c.usable() < space {
		t.Fatalf("%.2f of the space is left; survives %v", c.usable()/space, c.survives())
	}
	for set := range c.bytes {
		c.bytes[set] /= 3
	}
	c.converge()
	if c.survives()[levelRack][0] != 1 {
		t.Fatalf("with a third of the data: survives %v", c.survives())
	}
}
