package s3rdma

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"objstore/admin"
	"objstore/client"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// railsApart gives a node one port for clients and another for shards, so that a fault hits only shards.
// The threshold is above the default, and the check's other objects are far below it. Only n2 gives
// slow shards up as soon as a node does by default.
func railsApart(i int) []string {
	grace := "10s"
	if i == 1 {
		grace = "20ms"
	}
	return []string{fmt.Sprintf("%s=mlx5_0@10.77.0.%d,mlx5_1@10.78.0.%[2]d", double.EnvDevices, i+1),
		"OBJ_S3_RDMA_DEVICES=mlx5_0", "OBJ_RDMA_DEVICES=mlx5_1", "OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_TRAFFIC_CLASS=106",
		"OBJ_RDMA_POOL_BYTES=128MiB", "OBJ_RDMA_MIN_SIZE=2MiB", "OBJ_GET_CACHE_BYTES=auto", "OBJ_PUT_GRACE=" + grace}
}

// shardCheck prepares a short check. Its admin endpoint is always the first node's.
func (c *cluster) shardCheck(t *testing.T, gateway int) *rdmaCheck {
	return c.newCheck(t, 0, checkPort, nil, "--s3-endpoint", c.nodes[gateway].url(), "--transport", "dc", "--check-size", "256KiB")
}

// awaitShardPaths waits until the given number of nodes have RDMA, and reach each other with it.
func (c *cluster) awaitShardPaths(t *testing.T, api *admin.Client, nodes int) {
	t.Helper()
	must.Succeed(t, c.servers.Await(t.Context(), "RDMA between the nodes", func() error {
		info, err := api.Info(t.Context())
		ready := 0
		for _, n := range info.RDMA {
			for _, p := range n.Peers {
				if p.State == "ready" {
					ready++
				}
			}
		}
		if err == nil && ready != nodes*(nodes-1) {
			return errorf("%d paths are ready", ready)
		}
		return err
	}))
}

// otherTraffic writes and reads shards below and above the threshold through a node, until the test ends.
func (c *cluster) otherTraffic(t *testing.T, node int) {
	cl := c.client(node, func(cfg *client.Config) { cfg.HTTPOnly = true })
	c.bucket(cl, "other")
	buffer := c.buffer(cl, 4<<20)
	var done sync.WaitGroup
	t.Cleanup(done.Wait)
	done.Go(func() {
		ctx := context.WithoutCancel(t.Context())
		for i := 0; t.Context().Err() == nil; i++ {
			_, err := cl.Put(ctx, "other", "key", buffer, []int{4 << 20, 512 << 10, 64 << 10}[min(i%20, 2)])
			if err == nil {
				_, err = cl.Get(ctx, "other", "key", buffer, 0, 0)
			}
			if err != nil {
				t.Errorf("the other client: %v", err)
				return
			}
		}
	})
}

func TestTheRDMACheckShowsHowShardsTravel(t *testing.T) {
	testcluster.Soak(t)
	c := startEach(t, 4, railsApart)
	api, err := admin.NewClient([]string{c.nodes[0].admin()}, c.accessKey, c.secretKey, "us-east-1")
	c.check(err)
	breaks := func(name string, gateway int, fault string, faulty []int, saw string) {
		t.Run(name, func(t *testing.T) {
			c.awaitShardPaths(t, api, 4)
			for _, i := range faulty {
				must.Succeed(t, double.SetFaultsOf(c.fabric, c.nodes[i].faults(), fault))
				t.Cleanup(func() { must.Succeed(t, double.SetFaultsOf(c.fabric, c.nodes[i].faults())) })
			}
			r := c.shardCheck(t, gateway).run(5)
			r.expect("FAIL", saw, "shards")
			r.expect("PASS", "", "PUT and GET/DC")
		})
	}

	// The node that wants a shard reads it: the gateway for a GET, and the holders for a PUT.
	breaks("reads fall back", 2, "error read 12 -1 mlx5_1", []int{2}, "during the GET.* of n3: .*transport.*pfc-check")
	breaks("writes fall back", 3, "error read 12 -1 mlx5_1", []int{0, 1, 2}, "during the PUT.* of n4: .*transport.*pfc-check")
	t.Run("beside other traffic", func(t *testing.T) {
		c.awaitShardPaths(t, api, 4)
		c.otherTraffic(t, 0)
		c.shardCheck(t, 0).run(0).expect("PASS", `4194304 bytes at 2\+2, n1 wrote \d+ and read \d+`, "shards")
	})
	t.Run("a key that may not read the counters", func(t *testing.T) {
		c.check(api.PutPolicy(t.Context(), "little", []byte(`{"Version": "2012-10-17", "Statement":
			{"Effect": "Allow", "Resource": "*", "Action": ["s3:*", "objstore:UseRDMA", "admin:GetInfo"]}}`)))
		user, err := api.CreateUser(t.Context(), "alice", admin.UserRequest{AccessChange: admin.AccessChange{Attach: []string{"little"}}})
		c.check(err)
		r := c.shardCheck(t, 0)
		r.cmd.Env = append(r.cmd.Env, "AWS_ACCESS_KEY_ID="+user.Key.AccessKey, "AWS_SECRET_ACCESS_KEY="+user.Key.Secret)
		r.run(6).expect("UNKNOWN", "^this key may not .* monitor", "shards")
	})
	breaks("one holder is silent", 1, "blackhole any 0 -1 mlx5_1", []int{3}, " n2.*pfc-check")
	t.Run("one node has RDMA off", func(t *testing.T) {
		n := c.nodes[3]
		n.Kill()
		n.Env = append(n.Env, "OBJ_RDMA_INTERNODE=off")
		c.check(n.Start())
		c.check(c.servers.AwaitReady(t.Context()))
		c.shardCheck(t, 3).run(5).expect("FAIL", "off on n4.*OBJ_RDMA_INTERNODE=on", "shards")
		c.shardCheck(t, 2).run(5).expect("FAIL", "peer.*OBJ_RDMA_INTERNODE=on", "shards")
	})
}
