package placement

import (
	"slices"
	"testing"

	"objstore/cluster"
)

func TestAMoveToAFullDriveGetsAnotherTarget(t *testing.T) {
	for reason, begin := range map[cluster.MoveReason]func(*testCluster){
		cluster.MoveRebuild: func(c *testCluster) { c.setOut(true, 4) },
		cluster.MoveDrain:   func(c *testCluster) { c.setMode(cluster.ModeDrain, 4) },
	} {
		c := uniform(t, profile(2, 2), 4, 1)
		slots := c.slotsOn(4)
		begin(c)
		c.addNode(terabyte)
		c.start(c.plan().Moves)
		for _, full := range c.drivesOf(5) {
			c.free[full] = 0
		}
		blocked := []Blocked{{Drive: 4, Cause: NoSpace, Slots: slots}}
		if res := c.plan(); len(res.Moves) > 0 || !slices.Equal(res.Blocked, blocked) {
			t.Errorf("%s without room: %d moves, blocked %v", reason, len(res.Moves), res.Blocked)
		}
		c.addNode(terabyte)
		paused := c.input()
		paused.Drain, paused.Balance = false, false
		if moves := Plan(paused).Moves; len(moves) > 0 != (reason == cluster.MoveRebuild) {
			t.Errorf("%s during a pause: %d moves", reason, len(moves))
		}
		in := c.input()
		in.Balance = false
		moves := Plan(in).Moves
		if len(moves) != slots || slices.ContainsFunc(moves, func(m Move) bool { return m.From != 5 || m.To != 6 || m.Reason != reason }) {
			t.Fatalf("%s: %d moves, want %d from drive 5 to 6 with that reason", reason, len(moves), slots)
		}
		c.start(moves)
		c.free[6] = 0
		if res := c.plan(); len(res.Moves) > 0 || !slices.Equal(res.Blocked, blocked) {
			t.Errorf("%s with two full drives: %d moves, blocked %v", reason, len(res.Moves), res.Blocked)
		}
	}
}
