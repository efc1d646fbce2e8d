package e2e

import (
	"errors"
	"math"
	"slices"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// scaling is a cluster whose size changes.
type scaling struct {
	*cluster
	t *testing.T
}

func (c scaling) admin(args ...string) {
	c.t.Helper()
	c.run(slices.Concat([]string{"admin"}, args, []string{"--dir", c.dir})...)
}

// add joins nodes while moves are paused, so that they share one plan.
func (c scaling) add(nodes int) {
	c.admin("rebalance", "pause")
	for range nodes {
		c.run("dev", "add", "--dir", c.dir)
	}
	must.Succeed(c.t, c.readDev())
	c.admin("rebalance", "resume")
}

func hasStartedMoves(r *admin.Rebalance) bool {
	return slices.ContainsFunc(r.Moves, func(m admin.MoveCount) bool { return m.Started > 0 })
}

// awaitProgress waits until moves are unfinished and the shard count of a node has changed.
func (c scaling) awaitProgress(name string) {
	c.t.Helper()
	c.awaitRebalance(c.t, "started moves", hasStartedMoves)
	const enough = 20 // more than the clients' own keys explain
	before := float64(shardsOn(c.awaitInfo(c.t, "a report", func(i *admin.Info) bool { return nodeNamed(i, name).State == "alive" }), name))
	c.awaitInfo(c.t, "shards to move", func(i *admin.Info) bool {
		now := float64(shardsOn(i, name))
		return now > 0 && math.Abs(now-before) > enough
	})
	if !hasStartedMoves(c.awaitRebalance(c.t, "a status", func(*admin.Rebalance) bool { return true })) {
		c.t.Fatal("the moves have ended too soon for this test")
	}
}

// leader names the node that leads a group.
func (c scaling) leader(group uint32) (name string) {
	c.awaitInfo(c.t, "a leader", func(info *admin.Info) bool {
		name = testcluster.Leader(info, group)
		return name != ""
	})
	return name
}

func (c scaling) crash(role, name string) {
	c.t.Logf("killing %s, %s", name, role)
	c.kill(name)
	c.startNode(name)
}

func TestAClusterGrowsAndShrinksUnderLoadWhileNodesAreKilled(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	const objects, shards = 2000, 4 // enough that chance moves a share by about 2 %
	// One metadata group, so that its leader drives every move. The orphan pass finds what killed gateways leave.
	// The rate makes each step last several seconds. With fewer CPUs, moves would also pause for the clients.
	c := scaling{startCluster(t, options{env: []string{"OBJ_META_GROUPS=1", "OBJ_REPAIR_AGE=1s", "OBJ_GARBAGE_GRACE=1s",
		"OBJ_VERIFY_INTERVAL=30s", "OBJ_MOVE_RATE_BYTES=1MiB", "GOMAXPROCS=32"}}), t}
	founders := slices.Clone(c.Nodes)
	s := newStored(t, c.cluster, "scale")
	s.fill(objects, founders)
	old := storeNoncurrent(t, c.cluster, smallVersion)
	checkHistory := c.recordHistory(t, founders)

	c.add(1)
	c.awaitProgress("n5")
	c.crash("the target", "n5")
	c.awaitProgress("n5")
	c.crash("a source", "n2")
	c.awaitRebalance(t, "five nodes", isIdle)

	c.add(3)
	c.awaitProgress("n8")
	c.crash("the leader that drives the moves", c.leader(1))
	s.readAll(c.Nodes)
	c.awaitRebalance(t, "eight nodes", isIdle)

	c.admin("node", "drain", "n7", "--wait=false")
	c.awaitProgress("n7")
	c.admin("rebalance", "cancel")
	c.awaitRebalance(t, "the cancelled drain", func(r *admin.Rebalance) bool { return isIdle(r) && len(r.Draining) == 0 && !r.Cancelled })

	c.admin("node", "drain", "n6", "--wait=false")
	c.awaitProgress("n6")
	c.crash("the leader that plans the moves", c.leader(0))
	c.admin("rebalance", "status", "--wait")
	c.awaitInfo(t, "n6 to be empty", func(i *admin.Info) bool { return nodeNamed(i, "n6").State == "alive" && shardsOn(i, "n6") == 0 })
	c.admin("node", "remove", "n6")
	c.awaitRebalance(t, "seven nodes", isIdle)

	checkHistory()
	info := c.awaitExactShards(t, (objects+old.blobs)*shards)
	share := float64(objects*shards) / 7
	for _, name := range []string{"n1", "n2", "n3", "n4", "n5", "n7", "n8"} {
		ratio := float64(shardsOn(info, name)) / share
		t.Logf("%s has %.3f of its share", name, ratio)
		if math.Abs(ratio-1) > 0.1 {
			t.Errorf("%s is not within 10 %% of its share", name)
		}
	}
	s.verifyAll(founders[0], shards, "n6")
	s.readAll(founders)
	old.goodShards(shards)
	old.readAll(founders[0])
	c.stop()
	c.expectNoSecretOnDrives(t)
}

// Settings of a target of moves. A node pays for each copy after making it, so a slow target copies
// a few shards at once and needs minutes for the rest. A kill therefore interrupts the moves on any machine.
const (
	slowMoves = "OBJ_MOVE_RATE_BYTES=1KiB"
	fastMoves = "OBJ_MOVE_RATE_BYTES=0"
)

// restart kills a node, starts it with some more settings, and waits until it is ready.
func (c *lan) restart(m *machine, env ...string) {
	c.tb.Helper()
	m.crash()
	m.server.Env = append(m.server.Env, env...)
	c.boot(m)
	c.await(m.Name+" to be ready", func() error { return m.server.Ready(c.tb.Context()) })
}

// awaitCopying waits until a target has copied some shards since its start, and moves are unfinished.
func (c *lan) awaitCopying(target *machine) {
	c.tb.Helper()
	c.await("shards to move to "+target.Name, func() error {
		moved, err := nodeMetric(target.node, "objstore_repair_moved_shards_total")
		if err == nil && moved == 0 {
			err = errors.New("none has moved")
		}
		return err
	})
	c.awaitMoves("unfinished moves", hasStartedMoves)
}

// This is the short form of the test above: one node is added, and another is drained.
func TestOneNodeIsAddedAndOneDrainedUnderLoadWhileNodesAreKilled(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	const objects, shards = 300, 4
	// One metadata group, so that its leader drives every move. The orphan pass finds what killed gateways leave.
	c := startLAN(t, lanOptions{nodes: 4, env: []string{"OBJ_META_GROUPS=1", "OBJ_VERIFY_INTERVAL=10s", fastMoves, testcluster.MasterKey(t)}})
	drained, staying := c.all[3], slices.Clone(c.Nodes[:3])
	s := newStored(t, c.cluster, "scale")
	s.fill(objects, c.Nodes)
	old := storeNoncurrent(t, c.cluster, smallVersion)
	checkHistory := c.recordHistory(t, staying)

	t.Log("the target of the growth is killed")
	added := c.newMachine("n5")
	added.server.Env = append(added.server.Env, slowMoves)
	c.join(added)
	c.awaitCopying(added)
	s.readAll(c.Nodes)
	c.restart(added, fastMoves)
	c.awaitMoves("the end of the growth", isIdle)

	t.Log("the source of the drain is killed, and then the leader that drives the moves")
	c.restart(added, slowMoves)
	c.awaitAdmin("node drain "+drained.Name+" --wait=false", true)
	c.awaitCopying(added)
	c.restart(drained)
	leader := scaling{c.cluster, t}.leader(1)
	c.restart(c.all[slices.IndexFunc(c.all, func(m *machine) bool { return m.Name == leader })])
	s.readAll(c.Nodes)
	c.restart(added, fastMoves)
	c.awaitMoves("the end of the drain", func(r *admin.Rebalance) bool { return isIdle(r) && len(r.Draining) == 1 && r.Draining[0].Drained })

	checkHistory()
	if info := c.awaitExactShards(t, (objects+old.blobs)*shards); shardsOn(info, drained.Name) > 0 {
		t.Errorf("the drained node has %d shards", shardsOn(info, drained.Name))
	}
	drained.crash()
	s.verifyAll(added.node, shards, drained.Name)
	s.readAll(staying)
	old.readAll(added.node)
	c.must(c.servers.Stop())
	c.expectNoSecretOnDrives(t)
}
