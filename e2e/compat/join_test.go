package compat

import (
	"testing"

	"objstore/cluster"
)

// awaitIdentity waits until a node has joined, and checks the format level of its folder.
func (c *testCluster) awaitIdentity(n *node, level uint32) {
	c.t.Helper()
	c.awaitJoined(n)
	if _, id, err := cluster.CheckFolder(n.Dirs[0]); err != nil || id.Format != level {
		c.t.Errorf("%s joined at level %d, expected %d: %v", n.Name, id.Format, level, err)
	}
}

func TestBothVersionsJoinThroughEachOther(t *testing.T) {
	c := newCluster(t)
	c.start(c.nodes[0], previous, "--bootstrap-expect", "4")
	for _, join := range []struct {
		node, through int
		version       version
	}{{1, 0, current}, {2, 1, previous}, {3, 1, current}} {
		n := c.nodes[join.node]
		c.start(n, join.version, "--join", c.nodes[join.through].Host, "--token-file", c.tokenFile(""))
		c.awaitIdentity(n, previous.level())
	}
	c.awaitReady()
}
