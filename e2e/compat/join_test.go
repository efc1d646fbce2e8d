package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/patience"
)

// tokenFile returns a file with a new token from the first node.
func (c *testCluster) tokenFile() string {
	var token admin.Token
	c.poll("a join token", func() (err error) {
		token, err = c.nodes[0].admin.Token(c.t.Context(), time.Hour, "")
		return err
	})
	file := filepath.Join(c.t.TempDir(), "token")
	check(c.t, os.WriteFile(file, []byte(token.Token), 0o600))
	return file
}

// awaitIdentity waits until a node has joined, and checks the format level of its folder.
func (c *testCluster) awaitIdentity(n *node, level uint32) {
	c.t.Helper()
	c.poll(n.name+" to join", func() error {
		_, err := os.Stat(filepath.Join(n.dir, cluster.IdentityFile))
		return err
	})
	if _, id, err := cluster.CheckFolder(n.dir); err != nil || id.Format != level {
		c.t.Errorf("%s joined at level %d, expected %d: %v", n.name, id.Format, level, err)
	}
}

func TestTheReleaseCannotJoinANewCluster(t *testing.T) {
	c := newCluster(t)
	founder, joiner := c.nodes[0], c.nodes[1]
	c.start(founder, current, "--bootstrap-expect", "2")
	flags := []string{"--join", founder.ip, "--token-file", c.tokenFile()}
	c.start(joiner, release, flags...)
	select {
	case <-joiner.exited:
		joiner.cmd = nil
	case <-time.After(patience.Limit):
		t.Fatal("the release did not give up")
	}
	if log, err := os.ReadFile(joiner.log); err != nil || !strings.Contains(string(log), "upgrade objstore on that node") {
		t.Fatalf("the release was not told to upgrade: %v", err)
	}
	c.start(joiner, current, flags...) // the token is still good
	c.awaitIdentity(joiner, format.Newest)
	c.awaitReady()
}

func TestBothVersionsJoinAnOldClusterThroughEachOther(t *testing.T) {
	c := newCluster(t)
	c.start(c.nodes[0], release, "--bootstrap-expect", "4")
	for _, join := range []struct {
		node, through int
		version       version
	}{{1, 0, current}, {2, 1, release}, {3, 1, current}} {
		n := c.nodes[join.node]
		c.start(n, join.version, "--join", c.nodes[join.through].ip, "--token-file", c.tokenFile())
		c.awaitIdentity(n, format.Oldest)
	}
	c.awaitReady()
}
