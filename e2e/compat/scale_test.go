package compat

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

func TestAClusterOfRelease01HealsGrowsAndShrinks(t *testing.T) {
	testcluster.Soak(t)
	c := newCluster(t)
	n1 := c.nodes[0]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.bootstrap(release01, release01, release01, release01)
	c.awaitHealthy()
	m := manifest{}
	m.writer(t, n1, bucketName(0)).writeAll("")
	n5 := c.addNode()
	c.join(n5, release01, "")
	c.awaitReady()

	c.stop(syscall.SIGTERM, c.running()...)
	tune := func(n *node) *node {
		n.Env = append(n.Env, "OBJ_REBUILD_AFTER=6s", "OBJ_MOVE_RATE_BYTES=0")
		return n
	}
	for _, n := range c.nodes {
		tune(n)
	}
	c.open(release01, c.nodes...)
	c.awaitRebalance("n5 to be on standby", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceIdle && len(r.Standby) == 1 })

	c.underLoad(m, func(*load) {
		c.stop(syscall.SIGKILL, n4)
		c.awaitRebalance("the rebuild to be held", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceBlocked })
		if shards := c.shardsOn("n5"); shards != 0 {
			t.Fatalf("n5 has %d shards although it is on standby", shards)
		}
		n1.expectOutput(t, "", "node", "activate", "n5")
		c.awaitRebalance("the rebuild", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceIdle })
		n1.expectOutput(t, "", "node", "drain", "n4") // five nodes have five voters, so its votes had nowhere to go
		n1.expectOutput(t, "", "node", "remove", "n4")

		for range 2 {
			c.join(tune(c.addNode()), current, "")
		}
		c.awaitReady()
		c.poll("a new profile", func() error { return n1.succeeds(t, "profile", "set", "3+2") })
		c.awaitRebalance("growth", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceIdle })
		n1.expectOutput(t, "", "node", "drain", "n3")
	})
	c.poll("n3 to be empty", func() error {
		if shards := c.shardsOn("n3"); shards > 0 {
			return fmt.Errorf("it has %d shards", shards)
		}
		return nil
	})
	c.stop(syscall.SIGTERM, n3)
	n1.expectOutput(t, "", "node", "remove", "n3")

	c.awaitRebalance("the data of both profiles to be counted", func(r *admin.Rebalance) bool {
		return len(r.Profiles) == 2 && !slices.ContainsFunc(r.Profiles, func(p admin.ProfileUse) bool { return !p.Known || p.Bytes == 0 })
	})
	c.awaitInfo("a healthy cluster", func(_ *node, info admin.Info) bool { return info.Health.Status == admin.HealthHealthy })
	for _, name := range []string{"n5", "n6", "n7"} {
		if c.shardsOn(name) == 0 {
			t.Errorf("%s has no data", name)
		}
	}
	c.verifyShards(m)
	m.writer(t, n1, bucketName(0)).finishUploads() // their parts have moved too
	m.verify(t, n5)
}

func (n *node) succeeds(t *testing.T, args ...string) error {
	if out, err := n.runAdmin(t, args...); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (c *testCluster) awaitRebalance(what string, met func(*admin.Rebalance) bool) {
	c.t.Helper()
	c.poll(what, func() error {
		status, err := c.nodes[0].admin.Rebalance(c.t.Context())
		if err == nil && !met(&status) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
}

// shardsOn counts the shards of a running node.
func (c *testCluster) shardsOn(name string) (shards uint64) {
	c.poll("a report from "+name, func() error {
		info, err := c.nodes[0].admin.Info(c.t.Context())
		for _, d := range info.Drives {
			owns := func(n admin.NodeInfo) bool { return n.ID == d.Node && n.Name == name }
			if d.State == "active" && slices.ContainsFunc(info.Nodes, owns) {
				shards = d.Shards
				return nil
			}
		}
		return fmt.Errorf("it has no active drive (%w)", err)
	})
	return shards
}
