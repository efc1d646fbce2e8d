package s3rdma

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// railCluster is four nodes that exchange shards by RDMA. Its clients use plain HTTP.
type railCluster struct {
	*cluster
	body     []byte
	requests atomic.Int64
	earlier  int // device accesses of earlier tests
}

// startRails gives every node the emulated ports in devices, with the node's number in place of "N".
func startRails(t *testing.T, devices string, rails int, env ...string) *railCluster {
	t.Helper()
	c := &railCluster{body: random(testrand.Stream(t), 4<<20)}
	c.cluster = startEach(t, 4, func(i int) []string {
		return append(railEnv(strings.ReplaceAll(devices, "N", fmt.Sprint(i+1))), env...)
	})
	c.bucket(c.client(0, func(cfg *client.Config) { cfg.HTTPOnly = true }), "bucket")
	c.waitRails(rails)
	for i := range c.nodes {
		c.poll("the first object", func() error { return c.roundTrip(i) })
	}
	c.earlier = len(c.shardReads())
	return c
}

func railEnv(devices string) []string {
	return []string{double.EnvDevices + "=" + devices,
		"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_RDMA_POOL_BYTES=128MiB", "OBJ_S3_RDMA=off"}
}

// sum adds up a metric of all nodes.
func (c *railCluster) sum(series string) (total float64) {
	for i := range c.nodes {
		total += c.metric(i, series)
	}
	return total
}

// waitRails waits until every pair of nodes is connected on that many rails.
func (c *railCluster) waitRails(rails int) {
	c.t.Helper()
	want := rails * len(c.nodes) * (len(c.nodes) - 1)
	c.poll("RDMA paths", func() error {
		if ready := c.sum(`objstore_rdma_paths{state="ready"}`); int(ready) != want {
			return fmt.Errorf("%v are ready, expected %d", ready, want)
		}
		return nil
	})
}

// shardReads returns the successful READs of shard data that the devices executed.
func (c *railCluster) shardReads() []double.Access {
	c.t.Helper()
	all, err := double.Accesses(c.fabric)
	must.Succeed(c.t, err)
	var reads []double.Access
	for _, a := range all {
		if a.Op == "read" && a.Status == 0 && a.Bytes > 4096 {
			reads = append(reads, a)
		}
	}
	return reads[c.earlier:]
}

// roundTrip stores a new object through node i and reads it through the next node, without retries.
func (c *railCluster) roundTrip(i int) error {
	n := c.requests.Add(1)
	path, body := fmt.Sprintf("/bucket/key%d", n), c.body[n:]
	a, err := c.rawBody(context.Background(), i, clientAddr, "PUT", path, "", sigv4.UnsignedPayload, body)
	if err != nil {
		return err
	}
	if a.status != 200 {
		return fmt.Errorf("PUT %s: %v", path, a)
	}
	a, err = c.raw(context.Background(), (i+1)%len(c.nodes), clientAddr, "GET", path, "", sigv4.EmptyPayload)
	if err == nil && (a.status != 200 || !bytes.Equal(a.body, body)) {
		err = fmt.Errorf("GET %s: status %d with %d bytes, expected the %d that were stored", path, a.status, len(a.body), len(body))
	}
	return err
}

// burst runs round trips through all nodes at once.
func (c *railCluster) burst() {
	var clients sync.WaitGroup
	for i := range c.nodes {
		clients.Go(func() {
			for range 2 {
				if err := c.roundTrip(i); err != nil {
					c.t.Error(err)
				}
			}
		})
	}
	clients.Wait()
}

// burstWithFault injects a fault on all nodes while a burst has READs in flight on mlx5_1.
func (c *railCluster) burstWithFault(fault string) {
	c.t.Helper()
	var load sync.WaitGroup
	var injected atomic.Bool
	defer load.Wait()
	defer injected.Store(true)
	c.faults("delay read 100 -1 mlx5_1")
	load.Go(func() {
		for !injected.Load() {
			c.burst()
		}
	})
	c.poll("READs in flight", func() error {
		if n := c.sum(`objstore_rdma_inflight_bytes{rail="mlx5_1:1"}`); n == 0 {
			return fmt.Errorf("%v bytes are in flight", n)
		}
		return nil
	})
	c.faults(fault)
}

const twoRailsAndASparePort = "mlx5_0@10.81.0.N,mlx5_0:2@,mlx5_1@10.82.0.N"

//test:smoke
func TestTwoRailsCarryBurstsWithoutReconnecting(t *testing.T) {
	// A transfer that is cancelled because another shard was faster may count as a fallback, so wait for every shard.
	c := startRails(t, twoRailsAndASparePort, 2, "OBJ_HEDGE_AFTER=1m", "OBJ_PUT_GRACE=10s")
	connections, fallbacks := c.sum("objstore_rdma_connections_total"), c.sum("objstore_shard_fallback_total")
	c.burst()
	<-time.After(2200 * time.Millisecond) // longer than a node tolerates offers on an unknown connection
	c.burst()
	if n := c.sum("objstore_rdma_connections_total") - connections; n != 0 {
		t.Errorf("%v connections were made again", n)
	}
	if n := c.sum("objstore_shard_fallback_total") - fallbacks; n != 0 {
		t.Errorf("%v shards fell back to TCP", n)
	}
	carried := map[string]uint64{}
	paths := map[string]bool{}
	vectors := map[int]bool{}
	for _, a := range c.shardReads() {
		carried[a.Requester.Device] += a.Bytes
		paths[fmt.Sprint(a.Requester.GID, a.Responder.GID)] = true
		vectors[a.Requester.Vector] = true
	}
	t.Logf("bytes by rail: %v", carried)
	if len(carried) != 2 || len(paths) != 24 || len(vectors) < 3 {
		t.Errorf("shards used %d rails, %d paths and %d completion vectors, expected 2, 24 and at least 3", len(carried), len(paths), len(vectors))
	}
	if log := c.nodes[0].said(); !strings.Contains(log, "port skipped: device mlx5_0:2") {
		t.Error("the log does not name the unused port")
	}
}

//test:alone
func TestLosingARailLosesNoRequest(t *testing.T) {
	for _, fallback := range []string{"allow", "require"} {
		t.Run(fallback, func(t *testing.T) {
			c := startRails(t, twoRailsAndASparePort, 2, "OBJ_RDMA_FALLBACK="+fallback)
			const healthy = `objstore_rdma_connections_total{rail="mlx5_0:1"}`
			const stalled = `objstore_rdma_stalls_total{rail="mlx5_0:1"}`
			stalls, connections := c.sum(stalled), c.sum(healthy)
			for _, fault := range []string{"down any 0 -1 mlx5_1", "blackhole any 0 -1 mlx5_1"} {
				c.faults()
				c.waitRails(2)
				c.burstWithFault(fault)
				c.burst()
				c.waitRails(1)
			}
			// An emulated device that gets no CPU for a second looks like a dead one. Both ends count the reconnect.
			made := c.sum(healthy) - connections
			if stalls = c.sum(stalled) - stalls; made > 2*stalls || connections == 0 {
				t.Errorf("the healthy rail had %v connections and made %v more, after %v stalls and %v abandoned offers",
					connections, made, stalls, c.sum(`objstore_rdma_abandoned_offers_total{rail="mlx5_0:1"}`))
			}
		})
	}
}

func TestInfiniBandCarriesShards(t *testing.T) {
	c := startRails(t, "mlx5_0@/lid=N/pkeys=0x7fff+0x8011+0x8012/grh,mlx5_1@/lid=1N/down", 1,
		"OBJ_RDMA_FALLBACK=require", "OBJ_RDMA_PKEY=0x12", "OBJ_RDMA_SERVICE_LEVEL=5")
	c.portReport("5 0x8012", "port mlx5_1:1 carries no shards: device mlx5_1:1 has no link")
	c.burst()
	for _, change := range []string{"lid any 9 -1 mlx5_0", "prefix any 0xfec0000000000002 -1"} {
		before := c.metric(0, "objstore_rdma_connections_total")
		must.Succeed(t, double.SetFaultsOf(c.fabric, c.nodes[0].faults(), "lid any 9 -1 mlx5_0", change))
		c.poll("new connections after "+change, func() error {
			if n := c.metric(0, "objstore_rdma_connections_total") - before; n < 3 {
				return fmt.Errorf("%v of 3 were made", n)
			}
			return nil
		})
		c.waitRails(1)
		c.burst()
	}
	moved := false
	for _, a := range c.shardReads() {
		for _, end := range []double.Endpoint{a.Requester, a.Responder} {
			if end.PKey != 0x8012 || end.SL != 5 || !end.GRH {
				t.Fatalf("%+v, expected P_Key 0x8012, service level 5 and a GRH", end)
			}
			moved = moved || (end.LID == 9 && strings.HasPrefix(end.GID.String(), "fec0:"))
		}
	}
	if !moved {
		t.Error("no shard was read with the new LID and subnet prefix")
	}
}

func TestAPartitionMismatchIsInTheDefaultLog(t *testing.T) {
	c := startEach(t, 4, func(i int) []string {
		return railEnv(fmt.Sprintf("mlx5_0@/lid=%d/pkeys=%#x", i+1, 0x8011+i/3))
	})
	c.poll("a warning", func() error {
		if log := c.nodes[3].said(); !strings.Contains(log, "path_failed") || !strings.Contains(log, "set OBJ_RDMA_PKEY") {
			return fmt.Errorf("node 4 logged:\n%s", testcluster.Tail(log))
		}
		return nil
	})
}
