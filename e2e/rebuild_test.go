package e2e

import (
	"slices"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

func TestADeadNodeIsRebuiltWithoutACommand(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 7, env: append(healingSettings(), "OBJ_REBUILD_AFTER=8s", "OBJ_MOVE_RATE_BYTES=0")})
	s := newStored(t, c, "rebuild")
	s.fill(testcluster.SoakSize(40, 200), c.Nodes)
	old := storeNoncurrent(t, c, largeVersion)
	stop := s.keepWriting(c.Nodes[3:])

	c.kill("n1") // it has a vote in group 0
	c.awaitRebalance(t, "the rebuild", func(r *admin.Rebalance) bool {
		return isIdle(r) && len(r.Down) == 1 && r.Down[0].Out && r.Down[0].Slots == 0
	})
	stop()
	c.awaitInfo(t, "five voters in every group without n1", func(info *admin.Info) bool {
		dead := nodeNamed(info, "n1").ID
		return info.Repair.Known && info.Repair.Pending == 0 && !slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool {
			return len(slices.DeleteFunc(g.Members, func(m admin.MemberInfo) bool { return m.Learner || m.Node == dead })) != 5
		})
	})
	s.verifyAll(c.node("n4"), 6, "n1")
	old.goodShards(6)

	c.kill("n2")
	c.kill("n3")
	s.readAll(c.Nodes[3:])
	old.readAll(c.node("n4"))
	c.awaitRebalance(t, "the hold", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceBlocked && len(r.Holds) > 0 })

	// The nodes return. n1 drops the shards that were rebuilt elsewhere, and gets a share again.
	for _, name := range []string{"n1", "n2", "n3"} {
		c.startNode(name)
	}
	c.awaitRebalance(t, "the return", func(r *admin.Rebalance) bool { return isIdle(r) && len(r.Down) == 0 })
	if info := c.awaitExactShards(t, 6*(len(s.want)+old.blobs)); shardsOn(info, "n1") == 0 {
		t.Error("n1 has no data")
	}
	s.verifyAll(c.node("n1"), 6)
}
