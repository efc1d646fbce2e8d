package s3rdma

import (
	"fmt"
	"testing"

	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// It also logs the CPU time on which docs/operations/plan.md bases its estimates.
func TestARebuildReadsEachMiBOnceFromKShardsByRDMA(t *testing.T) {
	testcluster.Soak(t)
	const nodes, objects, shardBytes, k = 13, 250, 2 << 20, 8
	c := start(t, nodes, "OBJ_RDMA_INTERNODE=on", "OBJ_REBUILD_AFTER=5s", "GOMAXPROCS=1", "OBJ_PUT_GRACE=10s",
		"OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_RDMA_POOL_BYTES=256MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB", benchprobe.NoScrub)
	c.bucket(c.client(0, nil), "bucket")
	body := random(testrand.Stream(t), k*shardBytes)
	for i := range objects {
		c.put(fmt.Sprint("key", i), body)
	}
	left := c.nodes[:nodes-1]
	awaitWritten := func(least int64) (written int64, cpu float64) {
		c.poll("the rebuild", func() error {
			written, cpu = 0, 0
			for _, n := range left {
				_, bytes, err := benchprobe.DriveBytes(n.Process.PID())
				c.check(err)
				seconds, err := benchprobe.CPUSeconds(n.Process.PID())
				c.check(err)
				written, cpu = written+bytes, cpu+seconds
			}
			if written < least {
				return fmt.Errorf("%d of %d bytes are written", written, least)
			}
			return nil
		})
		return written, cpu
	}
	c.nodes[nodes-1].Kill()
	stored, _ := awaitWritten(0)
	from, cpuFrom := awaitWritten(stored + objects*shardBytes/4)
	to, cpuTo := awaitWritten(stored + objects*shardBytes*3/4)
	t.Logf("%.1f CPU seconds for each rebuilt GiB", (cpuTo-cpuFrom)/float64(to-from)*(1<<30))

	_, err := left[0].Run(t.Context(), "admin", "rebalance", "status", "--wait", "--dir", left[0].dir)
	c.check(err)
	var moved, fetched float64
	for i := range left {
		metrics := c.metrics(i)
		moved += metrics.Sum("objstore_repair_moved_bytes_total")
		fetched += metrics.Sum(`objstore_shard_bytes_total{op="repair",transport="rdma"}`)
	}
	if ratio := fetched / moved; ratio < k-1 || ratio > k+1 || moved == 0 {
		t.Errorf("%.0f bytes travelled by RDMA to rebuild %.0f", fetched, moved)
	}
}
