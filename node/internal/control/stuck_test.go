package control

import (
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/node/internal/health/condition"
	"objstore/repair"
)

func TestMovesToFullDrivesAreBlockedAndHaveNoETA(t *testing.T) {
	for text, begin := range map[string]func(*testCluster){
		"drive 5 (n5) cannot be fully rebuilt": func(c *testCluster) { c.markOut(5) },
		"drive 5 (n5) cannot be fully drained": func(c *testCluster) { c.accepts(onNodes(admin.LayoutDrain, "n5")) },
		"moves to drive 6 (n6) cannot finish":  func(c *testCluster) { c.join("n6", 1) },
	} {
		c := newCluster(t, 5, 1)
		begin(c)
		c.startMoves()
		c.dropReplicas()
		c.progress = repair.MoveProgress{Counted: true, TotalBytes: 700 << 20, BytesPerSecond: 10 << 20}
		c.reports(admin.RebalanceMoving, "ETA")
		c.used = capacity
		if r := c.reports(admin.RebalanceBlocked, text, "a drive or a node"); r.ETASeconds != 0 {
			t.Errorf("%s: the ETA is %v s", text, r.ETASeconds)
		}
	}
}

func TestAShardThatFitsNoTargetBlocksItsMove(t *testing.T) {
	c := newCluster(t, 5, 1)
	c.markOut(5)
	c.startMoves()
	c.progress = repair.MoveProgress{Waiting: []string{"drive 2 is full"}}
	c.reports(admin.RebalanceBlocked, "drive 2 is full", "Add a drive or a node")
}

func TestALostRackIsDrainedNodeByNodeAndRemoved(t *testing.T) {
	c := newClusterAt(t, format.Newest, erasure.Profile{K: 4, M: 2}, 9, 1)
	for id := range c.View().Nodes {
		c.apply(cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: id, Rack: []string{"a", "b", "c"}[id%3]}})
	}
	c.moveShards()
	c.down[2] = true
	c.down[5] = true
	c.down[8] = true
	c.reports(admin.RebalanceBlocked, "3 nodes vanished", "objstore admin node drain n2 n5 n8")
	plan, err := c.RebalancePlan(t.Context(), admin.Selection{Nodes: []string{"n2", "n5", "n8"}})
	if err != nil || !slices.Equal(plan.Notes, []string{condition.RackWarning}) {
		t.Errorf("the preview: %+v, %v", plan, err)
	}
	for _, name := range []string{"n2", "n5", "n8"} {
		c.accepts(onNodes(admin.LayoutDrain, name), condition.RackWarning)
	}
	if r := c.reports(admin.RebalanceMoving); len(r.Holds) > 0 {
		t.Errorf("holds: %q", r.Holds)
	}
	c.moveShards()
	c.dropReplicas()
	for _, name := range []string{"n2", "n5", "n8"} {
		c.accepts(onNodes(admin.LayoutRemove, name))
	}
	c.reports(admin.RebalanceIdle, actionNone)
}

func TestStatusAdvisesNoDrainThatWouldBeRefused(t *testing.T) {
	for nodes, advised := range map[int]bool{4: false, 5: true} {
		c := newCluster(t, nodes, 1)
		c.down[3] = true
		if r := c.reports(admin.RebalanceWaiting); strings.Contains(r.NextAction, "node drain n3") != advised {
			t.Errorf("%d nodes: %s", nodes, r.NextAction)
		}
	}
}
