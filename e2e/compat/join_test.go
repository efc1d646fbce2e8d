package compat

import (
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/test/testcluster"
)

// awaitIdentity waits until a node has joined, and checks the format level of its folder.
func (c *testCluster) awaitIdentity(n *node, level uint32) {
	c.t.Helper()
	c.awaitJoined(n)
	if _, id, err := cluster.CheckFolder(n.Dirs[0]); err != nil || id.Format != level {
		c.t.Errorf("%s joined at level %d, expected %d: %v", n.Name, id.Format, level, err)
	}
}

func TestRelease01CannotJoinANewCluster(t *testing.T) {
	testcluster.Soak(t)
	c := newCluster(t)
	founder, joiner := c.nodes[0], c.nodes[1]
	c.start(founder, current, "--bootstrap-expect", "2")
	flags := []string{"--join", founder.Host, "--token-file", c.tokenFile("")}
	c.start(joiner, release01, flags...)
	c.expectExit(joiner, "upgrade objstore on that node")
	c.start(joiner, current, flags...) // the token is still good
	c.awaitIdentity(joiner, format.Newest)
	c.awaitReady()
}

func TestBothVersionsJoinAnOldClusterThroughEachOther(t *testing.T) {
	eachRelease(t, joinThroughEachOther)
}

func joinThroughEachOther(t *testing.T, old version) {
	c := newCluster(t)
	c.start(c.nodes[0], old, "--bootstrap-expect", "4")
	for _, join := range []struct {
		node, through int
		version       version
	}{{1, 0, current}, {2, 1, old}, {3, 1, current}} {
		n := c.nodes[join.node]
		c.start(n, join.version, "--join", c.nodes[join.through].Host, "--token-file", c.tokenFile(""))
		c.awaitIdentity(n, old.level())
	}
	c.awaitReady()
}
