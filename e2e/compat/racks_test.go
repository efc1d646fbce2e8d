package compat

import (
	"slices"
	"strings"
	"syscall"

	"objstore/admin"
	"objstore/internal/test/must"
)

// labelledNodes is the fewest nodes that give seven voters. Their objects are coded 5+3.
const labelledNodes = 8

// rackOf returns the label of the node at an index. The racks have three, three and two nodes, and
// the node after those has no label.
func rackOf(index int) string {
	if index >= labelledNodes {
		return ""
	}
	return []string{"a", "b", "c"}[index/3]
}

// addRackNodes prepares nodes until there are the labelled ones and one more.
func (c *testCluster) addRackNodes() {
	for len(c.nodes) <= labelledNodes {
		c.addNode()
	}
}

func (c *testCluster) unlabelled() *node { return c.nodes[labelledNodes] }

// labelRacks gives the nodes their labels, for their next start.
func (c *testCluster) labelRacks() {
	for i, n := range c.nodes[:labelledNodes] {
		n.Env = append(n.Env, "OBJ_RACK="+rackOf(i))
	}
}

// verifyRacks expects seven voters, and racks that count although one node has no label. That node
// must have no vote and no shards, and none may be planned for it.
func (c *testCluster) verifyRacks() {
	t := c.t
	t.Helper()
	c.awaitVoters(7)
	info, err := c.nodes[0].admin.Info(t.Context())
	must.Succeed(t, err)
	for i, n := range info.Nodes {
		if n.Rack != rackOf(i) {
			t.Fatalf("%s is in rack %q, want %q", n.Name, n.Rack, rackOf(i))
		}
	}
	const survives = "Racks: with any 1 rack down, all reads work"
	if !strings.Contains(strings.Join(info.Survives, "\n"), survives) {
		t.Fatalf("the cluster reports %q, want %q", info.Survives, survives)
	}
	if votes := mostVotes(info, ""); votes != 0 {
		t.Fatalf("the node without a label votes: %+v", info.Groups)
	}
	plan, err := c.nodes[0].admin.RebalancePlan(t.Context(), admin.Selection{})
	must.Succeed(t, err)
	for _, d := range plan.Drives {
		if (d.Slots+d.PlannedSlots == 0) != (d.Rack == "") {
			t.Fatalf("only drives with a rack may have slots, and all of those must: %+v", d)
		}
	}
	if shards := c.shardsOn(c.unlabelled().Name); shards != 0 {
		t.Fatalf("the node without a label has %d shards", shards)
	}
}

// mostVotes returns the most voters that one group has in a rack.
func mostVotes(info admin.Info, rack string) (most int) {
	for _, g := range info.Groups {
		voters := slices.DeleteFunc(slices.Clone(g.Members), func(m admin.MemberInfo) bool {
			return m.Learner || rackOf(int(m.Node)-1) != rack
		})
		most = max(most, len(voters))
	}
	return most
}

// killRack kills the second rack, which has n4. A group loses three voters with it, which
// only a group of seven survives.
func (c *testCluster) killRack() {
	c.t.Helper()
	info, err := c.nodes[0].admin.Info(c.t.Context())
	must.Succeed(c.t, err)
	if mostVotes(info, "b") != 3 {
		c.t.Fatalf("no group has three voters in rack b: %+v", info.Groups)
	}
	c.stop(syscall.SIGKILL, c.nodes[3:6]...)
}
