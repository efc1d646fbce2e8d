package s3rdma

import (
	"fmt"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/test/testrand"
	"objstore/shard"
)

const notPlacedBytes = "objstore_s3_rdma_direct_not_placed_bytes_total"

// expectEveryDetourCounted requires a reason for each byte that a gateway has sent to our own clients.
func (c *cluster) expectEveryDetourCounted(gateway int) {
	c.t.Helper()
	sent := c.metric(gateway, `objstore_s3_rdma_direct_bytes_total{path="gateway"}`)
	if counted := c.metric(gateway, notPlacedBytes); counted != sent {
		c.t.Errorf("the gateway sent %.0f bytes, and has reasons for %.0f", sent, counted)
	}
}

// Reads have their default settings. The long grace only makes sure that no shard is missing.
//
//test:alone because a node that starves for a second loses its placements
func TestTheDefaultsTakeTheFastPathAtEightPlusFour(t *testing.T) {
	needPlacementMemory(t)
	c := start(t, 12, "OBJ_GET_CACHE_BYTES=auto", "OBJ_PUT_GRACE=10s", "OBJ_DRIVE_SEGMENT_BYTES=16MiB")
	c.bucket(c.client(0, func(cfg *client.Config) { cfg.HTTPOnly = true }), "bucket")
	c.expectFirstBatchPlaced()

	const size = 16 << 20
	for i, transport := range []client.Transport{client.TransportDC, client.TransportRC} {
		cl := c.client(1+i, func(cfg *client.Config) { cfg.Transport = transport })
		before := c.metric(1+i, unstagedBytes)
		_, err := cl.Put(t.Context(), "bucket", "large", c.buffer(cl, size), size)
		c.check(err)
		if n := c.metric(1+i, unstagedBytes) - before; n != size {
			t.Errorf("%v: %.0f of a PUT's %d bytes were not staged", transport, n, size)
		}
	}
	c.poll("a healthy status that names the cost of TCP", func() error {
		out, err := c.nodes[0].Run(t.Context(), "admin", "info", "--dir", c.nodes[0].dir)
		if text := string(out); !strings.HasPrefix(text, "HEALTHY") || !strings.Contains(text, "shards travel by TCP") {
			return errorf("%v: %s", err, text)
		}
		return err
	})
}

// expectFirstBatchPlaced reads objects of 1 MiB in the first RDMA request that the cluster sees.
func (c *cluster) expectFirstBatchPlaced() {
	const count, size, k = 64, 1 << 20, 8
	source, objects := testrand.Stream(c.t), map[string][]byte{}
	var entries []client.BatchEntry
	for i := range count {
		key := fmt.Sprint("block", i)
		objects[key] = random(source, size)
		c.put(key, objects[key])
		entries = append(entries, client.BatchEntry{Key: key})
	}
	cl := c.client(0, nil)
	r := &batchRig{c, objects, cl, c.buffer(cl, count*size), make([]byte, count*size)}
	r.expectServed(entries...)
	c.expectEveryDetourCounted(0)

	if orders := c.metric(0, "objstore_s3_rdma_direct_orders_total"); orders > count*k/16 {
		c.t.Errorf("%.0f orders for %d shards, expected at least 16 in each on average", orders, count*k)
	}
	moved := c.metric(0, `objstore_shard_bytes_total{op="get",transport="tcp"}`)
	hedges := c.metric(0, `objstore_cluster_events_total{event="hedged"}`)
	hedged := c.metric(0, notPlacedBytes+`{reason="hedged"}`)
	if hedges > 0 { // a drive that keeps losing them becomes suspect
		hedged += c.metric(0, notPlacedBytes+`{reason="degraded"}`)
	}
	sent := c.metric(0, notPlacedBytes)
	c.t.Logf("%.0f shard bytes moved for %.0f hedges; the gateway sent %.0f bytes, %.0f of them hedged",
		moved, hedges, sent, hedged)
	if sent != hedged || moved > (k+1)*(hedged+hedges*shard.BlockSize) { // decoding reads k more shards
		c.t.Error("hedges do not explain that")
	}
}
