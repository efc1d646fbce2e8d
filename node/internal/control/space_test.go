package control

import (
	"io"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/repair"
)

// printed returns what a command prints of an answer.
func (c *testCluster) printed[T any](write func(io.Writer, T) error, answer T, err error) string {
	c.t.Helper()
	var text strings.Builder
	if err != nil || write(&text, answer) != nil {
		c.t.Fatalf("cannot print: %v", err)
	}
	return text.String()
}

func TestEveryCommandNamesTheSmallDriveAndTheSameUsableSpace(t *testing.T) {
	const gib = 1 << 30
	c := newCluster(t, 4, 1)
	room := uint64(10 * gib) // on drive 4
	c.Service = newService(c.deps, func(d *cluster.Drive) *admin.DriveInfo {
		info := &admin.DriveInfo{State: "active", ShardBytes: 20 * gib, ReserveBytes: gib, FreeBytes: 900 * gib}
		if d.ID == 4 {
			info.FreeBytes = gib + room
		}
		return info
	})
	want := []string{"10.0 GiB free for objects, limited by drive 4 (n4)"}
	c.accepts(onProfile(admin.LayoutSetProfile, "1+3"), want...)
	c.contains(c.printed(table.Info, new(c.assess(t.Context(), c.View())), nil), want)
	profiles, err := c.Profiles(t.Context())
	c.contains(c.printed(table.Profiles, &profiles, err), want)
	moves, err := c.RebalancePlan(t.Context(), admin.Selection{})
	c.contains(c.printed(table.RebalancePlan, &moves, err), want)

	// The 40 GiB of objects need another 20 GiB on each drive. The drives together have plenty.
	c.progress = repair.MoveProgress{Counted: true, Profiles: []repair.ProfileUsage{{Profile: erasure.Profile{K: 2, M: 2}, Bytes: 40 * gib}}}
	plan, err := c.RetirementPlan(t.Context(), "2+2")
	c.contains(c.printed(table.RetirementPlan, &plan, err), []string{"lacks about 13 GiB on drive 4 (n4)", ": 0 B free for objects"})
	room = 25 * gib
	plan, err = c.RetirementPlan(t.Context(), "2+2")
	c.contains(c.printed(table.RetirementPlan, &plan, err), []string{": 5.0 GiB free for objects, limited by drive 4 (n4)"})
	if len(plan.Warnings) > 0 {
		t.Errorf("the data fits, but: %q", plan.Warnings)
	}

	c.accepts(onProfile(admin.LayoutRetireProfile, "2+2"))
	c.progress.Reencoding.Waiting = []string{"re-encoding waits for space, because a drive is at least 90% full"}
	room = gib
	if r := c.reports(admin.RebalanceWaiting, "waits for space on drive 4 (n4)"); len(r.Holds) != 1 {
		t.Errorf("want one hold, got %q", r.Holds)
	}
}

func TestARefusedRemovalSaysWhatHoldsTheMoves(t *testing.T) {
	for _, remove := range []admin.LayoutRequest{onNodes(admin.LayoutRemove, "n5"), onDrives(admin.LayoutRemove, 9)} {
		c := newCluster(t, 5, 2)
		c.accepts(onNodes(admin.LayoutDrain, "n5"))
		c.startMoves()
		c.dropReplicas()
		c.progress.Waiting = []string{"drive 2 is full"}
		c.refuses(remove, oerr.PreconditionFailed, "unfinished moves. The moves are blocked", "Held: drive 2 is full")
		c.progress.Waiting = []string{"a shard cannot be read"}
		c.refuses(remove, oerr.PreconditionFailed, "Held: a shard cannot be read")
		c.progress.Waiting = nil
		c.refuses(remove, oerr.PreconditionFailed, "Wait for the moves")
		c.accepts(admin.LayoutRequest{Op: admin.LayoutPause})
		c.refuses(remove, oerr.PreconditionFailed, "The moves are paused", "rebalance resume")
	}
}
