package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

// grow joins new machines, and waits until the data has spread to them.
func (c *lan) grow(machines ...*machine) {
	c.tb.Helper()
	for _, m := range machines {
		c.join(m)
	}
	c.awaitMoves("the end of the growth", isIdle)
}

// awaitMoves returns the first rebalance status of n1 that passes check.
func (c *lan) awaitMoves(what string, check func(*admin.Rebalance) bool) *admin.Rebalance {
	c.tb.Helper()
	client, err := c.adminClient(c.all[0])
	c.must(err)
	var status admin.Rebalance
	c.await(what, func() (err error) {
		if status, err = client.Rebalance(c.tb.Context()); err == nil && !check(&status) {
			err = fmt.Errorf("%+v", status)
		}
		return err
	})
	return &status
}

// fenceNodes fences all drives of some machines.
func (c *lan) fenceNodes(machines ...*machine) {
	c.tb.Helper()
	info := c.awaitStatus(c.all[0], "an answer", func(*admin.Info) bool { return true })
	for _, d := range info.Drives {
		if slices.ContainsFunc(machines, func(m *machine) bool { return nodeNamed(info, m.Name).ID == d.Node }) {
			c.run("admin", "drive", "fence", fmt.Sprint(d.ID), "--dir", c.dir)
		}
	}
}

// awaitSurvives waits for a sentence about what the cluster survives.
func (c *lan) awaitSurvives(sentence string) {
	c.tb.Helper()
	client, err := c.adminClient(c.all[0])
	c.must(err)
	c.await(sentence, func() error {
		p, err := client.Profiles(c.tb.Context())
		if text := strings.Join(p.Survives, "\n"); err == nil && !strings.Contains(text, sentence) {
			err = fmt.Errorf("it says: %s", text)
		}
		return err
	})
}

func TestALostRackIsGivenUp(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	loseRack(t, 3, 4, false)
}

func TestALostRackOfThreeNodesIsDrained(t *testing.T) {
	testcluster.Soak(t)
	loseRack(t, 6, 9, false)
}

func TestALostRackOfThreeNodesIsFenced(t *testing.T) {
	testcluster.Soak(t)
	loseRack(t, 6, 9, true)
}

// loseRack forms a cluster in three racks and grows it, so that two racks have a node for each shard.
// It then loses rack r3, gives it up and adds another.
func loseRack(t *testing.T, founders, nodes int, fence bool) {
	if !testcluster.Isolate(t) {
		return
	}
	// Data moves to a new node after half of OBJ_REBUILD_AFTER.
	c := startLAN(t, lanOptions{nodes: founders, racks: 3, env: []string{"OBJ_REBUILD_AFTER=8s", "OBJ_MOVE_RATE_BYTES=0"}})
	for len(c.all) < nodes {
		c.join(c.newMachine(fmt.Sprint("n", len(c.all)+1)))
	}
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	c.grow()
	const spread = "Racks: with any 1 rack down, all reads"
	c.awaitSurvives(spread)

	var lost []*machine
	var names []string
	for i := 2; i < nodes; i += 3 {
		c.all[i].crash()
		lost, names = append(lost, c.all[i]), append(names, c.all[i].Name)
	}
	c.awaitMoves("only the rack to be down", func(r *admin.Rebalance) bool { return len(r.Down) == len(lost) })
	stop := l.load(c.running()...)
	if fence {
		c.fenceNodes(lost...)
		l.awaitServing(c.running()...)
		c.awaitMoves("the rebuild", isIdle)
	}
	drain := slices.Concat([]string{"admin", "node", "drain", "--dir", c.dir}, names)
	var out []byte
	c.await("the drain to be accepted", func() (err error) { // not while another node is slow to answer
		out, err = c.try(append(slices.Clone(drain), "--wait=false")...)
		return err
	})
	c.run(drain...)
	if !fence && !strings.Contains(string(out), "Warning: this drain puts more of some objects") {
		t.Errorf("the drain does not warn about racks:\n%s", out)
	}
	l.awaitServing(c.running()...)
	for _, name := range names {
		c.run("admin", "node", "remove", name, "--dir", c.dir)
	}
	c.awaitSurvives("Racks: with 1 rack down, ")
	stop()
	c.awaitHealthy()
	l.verify(c.running()...)

	var added []*machine
	for range founders / 3 {
		m := c.newMachine(fmt.Sprint("n", len(c.all)+1))
		m.server.Env, added = append(m.server.Env, "OBJ_RACK=new"), append(added, m)
	}
	c.grow(added...)
	c.awaitSurvives(spread)

	// The shards and the votes of the new rack stand in for those of r1.
	for i := 0; i < nodes; i += 3 {
		c.all[i].crash()
	}
	l.verify(c.running()...)
}
