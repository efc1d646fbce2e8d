package control

import (
	"math"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/repair"
)

func TestGrowthIsNotIdleUntilThePlannerHasNothingLeft(t *testing.T) {
	c := newCluster(t, 4, 1)
	c.reports(admin.RebalanceIdle, actionNone, "2.0 GiB, the default")
	c.join("n5", 1)
	c.down[5] = true // its node has not opened it yet
	c.reports(admin.RebalanceWaiting, "drive 5 (n5) is down")
	clear(c.down)
	c.reports(admin.RebalanceMoving, "slots to balance")
	c.startMoves()

	c.progress = repair.MoveProgress{Counted: true, DoneBytes: 100 << 20, TotalBytes: 700 << 20, BytesPerSecond: 10 << 20}
	c.reports(admin.RebalanceMoving, "100 MiB of 700 MiB", "10.0 MiB/s, ETA 1m0s")
	c.progress = repair.MoveProgress{Waiting: []string{"n3 does not answer"}}
	c.reports(admin.RebalanceWaiting, "do not advance", "n3 does not answer")
	c.moveShards()
	c.reports(admin.RebalanceIdle)

	c.syncErr = oerr.Errorf("test", oerr.DeadlineExceeded, "no quorum")
	if r, err := c.Rebalance(t.Context()); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("without a quorum: state %q, %v", r.State, err)
	}
}

func TestStatusFollowsADriveThatGoesDown(t *testing.T) {
	c := newCluster(t, 5, 1)
	since := time.Now().Add(-time.Minute).Truncate(time.Second)
	c.down[3] = true
	c.apply(cluster.Command{Op: cluster.OpDriveHealth, Drives: []cluster.Drive{{ID: 3, Incarnation: 1, DownSince: since.UnixMilli()}}})
	if d := c.reports(admin.RebalanceWaiting, "starts at").Down[0]; !d.Since.Equal(since) || !d.RebuildAt.Equal(since.Add(rebuildAfter)) {
		t.Errorf("got %+v", d)
	}
	c.accepts(admin.LayoutRequest{Op: admin.LayoutMaintenanceOn, AllNodes: true}, "on for all nodes")
	c.reports(admin.RebalanceBlocked, "maintenance is on", "held\n")
	c.accepts(onNodes(admin.LayoutMaintenanceOff, "n3"), "off for node n3")
	if r := c.reports(admin.RebalanceWaiting); len(r.Maintenance) != 4 {
		t.Errorf("in maintenance: %v", r.Maintenance)
	}
	c.markOut(3)
	c.accepts(onNodes(admin.LayoutMaintenanceOn, "n3"), "had already started")
	c.reports(admin.RebalanceMoving, "slots to rebuild")
	c.moveShards()
	c.reports(admin.RebalanceIdle, "nothing left to rebuild")
	clear(c.down)
	c.reports(admin.RebalanceWaiting, "drive 3 (n3) returned")
}

func TestWorkWithoutATargetIsBlocked(t *testing.T) {
	c := newCluster(t, 4, 1)
	c.markOut(4)
	c.reports(admin.RebalanceBlocked, "drive 4 (n4) cannot be fully rebuilt", "held\n")

	c = newCluster(t, 5, 1)
	c.accepts(onNodes(admin.LayoutDrain, "n5"))
	c.markOut(4)
	c.moveShards()
	c.dropReplicas()
	c.reports(admin.RebalanceBlocked, "drive 5 (n5) cannot be fully drained")
}

func TestAPreviewChangesNothingAndMatchesTheDrain(t *testing.T) {
	c := newCluster(t, 5, 1)
	before := c.View()
	plan, err := c.RebalancePlan(t.Context(), admin.Selection{Nodes: []string{"n5"}})
	if err != nil || c.View().Index != before.Index || before.Drives[5].Mode != cluster.ModeIn {
		t.Fatalf("the preview failed or changed the map: %v", err)
	}
	if m := plan.Moves; len(m) != 1 || m[0].Reason != "drain" || m[0].Queued != before.Loads()[5].Slots || math.Abs(float64(m[0].Bytes)/float64(c.used)-1) > 0.1 {
		t.Errorf("moves: %+v", m)
	}
	c.accepts(onNodes(admin.LayoutDrain, "n5"))
	c.startMoves()
	started, err := c.RebalancePlan(t.Context(), admin.Selection{})
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range presentDrives(before) {
		was, is := before.Loads()[d.ID].Slots, c.View().Loads()[d.ID].Slots
		for _, share := range []admin.DriveShare{plan.Drives[i], started.Drives[i]} {
			if share.Slots != was || share.PlannedSlots != is || math.Abs(share.IdealSlots-float64(is)) > 0.01 {
				t.Errorf("drive %d goes from %d to %d slots, but the plan says %+v", d.ID, was, is, share)
			}
		}
	}
	if plan, err = c.RebalancePlan(t.Context(), admin.Selection{Drives: []uint32{4}}); err != nil || plan.Refusal == "" {
		t.Errorf("an unsafe preview: refusal %q, %v", plan.Refusal, err)
	}
}
