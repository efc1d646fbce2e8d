package compat

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

func TestFoldersOfRelease01AreIndexedAndDrained(t *testing.T) {
	testcluster.Soak(t)
	c, m := unpack(t, release01, "stopped")
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	c.indexAndDrain(release01, m)
}

// The release's moves are unfinished, so they end with the index too.
func TestFoldersOfRelease02AreIndexedAndDrained(t *testing.T) {
	c, m, features := unpackMoving(t)
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.indexAndDrain(release02, m)
	features.verify(t, c.nodes[1])
}

// indexAndDrain finalizes the upgrade of frozen folders, and then moves all shards of the second
// node to a new drive. A blob that the index lacks would stay behind.
func (c *testCluster) indexAndDrain(from version, m manifest) {
	t := c.t
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	c.renewCertificates()
	for _, n := range c.nodes {
		c.start(n, current, "--existing", "--allow-shared-device")
	}
	c.finalize(from)
	c.awaitHealthy()
	c.poll("a complete index", func() error {
		for _, n := range c.nodes {
			if left, err := metric(n.Node, "objstore_repair_unindexed_buckets"); err != nil || left > 0 {
				return fmt.Errorf("%s has %g buckets left (%w)", n.Name, left, err)
			}
		}
		return nil
	})

	info, err := n1.admin.Info(t.Context())
	must.Succeed(t, err)
	owner := info.Nodes[slices.IndexFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.Name == n2.Name })]
	old := info.Drives[slices.IndexFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Node == owner.ID })]
	added := filepath.Join(c.dir, "added")
	must.Succeed(t, os.Mkdir(added, 0o700))
	n1.expectOutput(t, "", "drive", "add", n2.Name, "--path", added)
	n1.expectOutput(t, "", "rebalance", "resume")
	c.poll("the drain", func() error { return n1.succeeds(t, "drive", "drain", fmt.Sprint(old.ID)) })
	c.awaitRebalance("the moves to end", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceIdle })
	c.verifyShards(m)
	c.compareReplicas()
	m.verify(t, n2)

	c.stop(syscall.SIGTERM, n1)
	n1.expectIndexRows(t)
}

// expectIndexRows checks that a stopped node has an i row for each b row (docs/formats/metadata.md).
func (n *node) expectIndexRows(t *testing.T) {
	const stateRow, prefix = 1, 1 + 16 + 2 // the prefix of a span that starts at ""
	ids := map[byte][]string{}
	scanStore(t, filepath.Join(n.Dirs[0], "meta/state"), stateRow, func(group uint32, key, _ []byte) {
		if group != 0 && key[0] == 'x' && (key[prefix] == 'b' || key[prefix] == 'i') {
			ids[key[prefix]] = append(ids[key[prefix]], string(key[len(key)-16:]))
		}
	})
	slices.Sort(ids['b'])
	slices.Sort(ids['i'])
	if len(ids['b']) == 0 || !slices.Equal(ids['b'], ids['i']) {
		t.Errorf("%s has %d blobs and %d index rows, or they differ", n.Name, len(ids['b']), len(ids['i']))
	}
}

// metric returns the sum of a metric's series. Unlike Metrics.Sum, it fails if there is none.
func metric(n *testcluster.Node, name string) (float64, error) {
	metrics, err := testclient.Scrape(http.DefaultClient, n.Admin())
	if err != nil {
		return 0, err
	}
	for series := range metrics {
		if series == name || strings.HasPrefix(series, name+"{") {
			return metrics.Sum(name), nil
		}
	}
	return 0, fmt.Errorf("%s does not export %s", n.Name, name)
}
