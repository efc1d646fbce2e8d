package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// fillCluster writes to one bucket until it has written limit bytes or gets a 507. The other metadata
// groups thus finish their part of a move at once.
func (l *ledger) fillCluster(via []*machine, limit int) {
	l.tb.Helper()
	const size = 256 << 10
	var g errgroup.Group
	for _, m := range via {
		g.Go(func() error {
			for written := 0; written < limit/len(via); written += size {
				var refusal statusError
				switch _, err := l.put(m, l.buckets[0], size); {
				case err == nil:
				case !errors.As(err, &refusal):
					return err
				case refusal.status == http.StatusInsufficientStorage:
					return nil
				case refusal.status != http.StatusServiceUnavailable:
					return err
				}
			}
			return nil
		})
	}
	must.Succeed(l.tb, g.Wait())
}

// fillUntil writes until some drive has only this many bytes free above its reserve, and returns the drives.
// The metadata logs vary too much in size for a fixed amount of data to do that.
func (c *lan) fillUntil(l *ledger, room uint64) []admin.DriveInfo {
	c.tb.Helper()
	for {
		l.fillCluster(c.all, 10<<20)
		drives := c.awaitStatus(c.all[0], "an answer", func(*admin.Info) bool { return true }).Drives
		if slices.ContainsFunc(drives, func(d admin.DriveInfo) bool { return d.ReserveBytes > 0 && d.FreeBytes <= d.ReserveBytes+room }) {
			return drives
		}
	}
}

// awaitHeldForSpace waits until every move that has started has ended, and the rest is held.
func (c *lan) awaitHeldForSpace() {
	c.tb.Helper()
	r := c.awaitMoves("a rebuild that is held, with no move left on a full drive", func(r *admin.Rebalance) bool {
		return r.State == admin.RebalanceBlocked && r.RemainingMoves() == 0
	})
	if holds := strings.Join(r.Holds, "\n"); r.ETASeconds != 0 || !strings.Contains(holds, "lack space") || !strings.Contains(holds, "a drive or a node") {
		c.tb.Fatalf("want the cause, the fix and no ETA: %+v", r)
	}
	c.awaitStatus(c.all[0], "the hold", func(info *admin.Info) bool {
		return slices.ContainsFunc(info.Holds, func(h admin.MoveHold) bool { return h.Rebuild && h.Kind == "space" })
	})
}

// fullRebuild describes a cluster that gets a spare node, is filled, and loses that node.
type fullRebuild struct {
	founders   int
	driveBytes int64
	room       uint64 // bytes left free above the reserve
	groups     int    // of metadata
}

func TestARebuildWithoutRoomWaitsForANewNode(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	fullRebuild{founders: 3, driveBytes: 64 << 20, groups: 2}.run(t)
}

func TestARebuildOfAFullClusterOfFiveWaitsForNewNodes(t *testing.T) {
	testcluster.Soak(t)
	fullRebuild{founders: 4, driveBytes: 300 << 20, groups: 16}.run(t)
}

func TestARebuildThatFitsInPartLeavesRoomForWrites(t *testing.T) {
	testcluster.Soak(t)
	fullRebuild{founders: 4, driveBytes: 300 << 20, groups: 16, room: 50 << 20}.run(t)
}

func (o fullRebuild) run(t *testing.T) {
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: o.founders, driveBytes: o.driveBytes,
		env: []string{"OBJ_REBUILD_AFTER=8s", "OBJ_MOVE_RATE_BYTES=0", fmt.Sprint("OBJ_META_GROUPS=", o.groups)}})
	addNode := func() { c.join(c.newMachine(fmt.Sprint("n", len(c.all)+1))) }
	addNode()
	l := c.newLedger(1)
	c.grow()
	l.awaitServing(c.all...)
	var before []admin.DriveInfo
	if o.room > 0 {
		before = c.fillUntil(l, o.room)
	} else {
		l.fillCluster(c.all, len(c.all)*int(o.driveBytes))
	}

	dead := c.all[o.founders]
	dead.crash()
	c.fenceNodes(dead)
	c.awaitHeldForSpace()
	if o.room > 0 {
		info := c.awaitStatus(c.all[0], "an answer", func(*admin.Info) bool { return true })
		var gained int64
		for i, d := range info.Drives[:o.founders] {
			t.Logf("drive %d: from %d to %d bytes free, from %d to %d shards", d.ID, before[i].FreeBytes, d.FreeBytes, before[i].Shards, d.Shards)
			gained += int64(d.Shards) - int64(before[i].Shards)
			if d.FreeBytes < d.ReserveBytes+uint64(o.driveBytes/50) {
				t.Errorf("the rebuild has left drive %d only %d bytes, of which %d are reserved", d.ID, d.FreeBytes, d.ReserveBytes)
			}
		}
		if gained <= 0 {
			t.Error("the part that fits was not rebuilt")
		}
		l.awaitServing(c.running()...)
	}
	l.verify(c.running()...)

	if o.founders > 3 { // a node of the same size may or may not be enough, but no move may stick
		addNode()
		c.awaitStatus(c.all[0], "shards on the new node", func(info *admin.Info) bool { return shardsOn(info, c.all[len(c.all)-1].Name) > 0 })
		c.awaitMoves("the end of the moves that fit", func(r *admin.Rebalance) bool { return r.RemainingMoves() == 0 })
	}
	c.options.driveBytes *= 2
	addNode()
	c.awaitMoves("the end of the rebuild", isIdle)
	c.awaitStatus(c.all[0], "every group to have replaced the dead voter", func(info *admin.Info) bool {
		gone := nodeNamed(info, dead.Name).ID
		return !slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool {
			return len(slices.DeleteFunc(g.Members, func(m admin.MemberInfo) bool { return m.Learner || m.Node == gone })) < 3
		})
	})
	if o.founders > 3 { // three founders keep most of their shards, so they may stay at their reserve
		l.awaitServing(c.running()...)
	}
	c.all[1].crash() // so that reads need the rebuilt shards
	l.verify(c.running()...)
}
