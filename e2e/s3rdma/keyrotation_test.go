package s3rdma

import (
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"objstore/internal/test/testcluster"
)

// A rotation replaces every connection between nodes, including those over which they set up their RDMA paths.
func TestShardsTravelByRDMAThroughAKeyRotation(t *testing.T) {
	c := startRails(t, twoRailsAndASparePort, 2)
	var load sync.WaitGroup
	var rotated atomic.Bool
	load.Go(func() {
		for i := 0; !rotated.Load(); i++ {
			if err := c.roundTrip(i % len(c.nodes)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	rotate := exec.CommandContext(t.Context(), c.bin, "admin", "cluster", "rotate-keys", "--now", "--allow-unsealed", "--dir", c.nodes[0].dir)
	rotate.Env = testcluster.Environ()
	out, err := rotate.CombinedOutput()
	rotated.Store(true)
	load.Wait()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.waitRails(2)
	before := len(c.shardReads())
	c.burst()
	if len(c.shardReads()) == before {
		t.Error("no shard travelled by RDMA after the rotation")
	}
}
