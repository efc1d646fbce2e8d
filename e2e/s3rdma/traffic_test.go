package s3rdma

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testrand"
)

func (c *cluster) awaitTraffic(what string, check func(nodes []admin.NodeTraffic) error) {
	c.t.Helper()
	c.poll(what, func() error {
		cmd := c.inside(c.bin, "admin", "traffic", "--json", "--dir", c.nodes[0].dir)
		out, err := exec.CommandContext(c.t.Context(), cmd[0], cmd[1:]...).Output()
		if err != nil {
			return err
		}
		var traffic admin.Traffic
		if err := json.Unmarshal(out, &traffic); err != nil {
			return err
		}
		if i := slices.IndexFunc(traffic.Nodes, func(n admin.NodeTraffic) bool { return n.Error != "" }); i >= 0 {
			return fmt.Errorf("%+v", traffic.Nodes[i])
		}
		// The nodes join at the same time, so their IDs may be in any order.
		slices.SortFunc(traffic.Nodes, func(a, b admin.NodeTraffic) int { return strings.Compare(a.Name, b.Name) })
		return check(traffic.Nodes)
	})
}

// checkShardTraffic compares a node's bytes per peer and its fallbacks with its metrics.
func (c *cluster) checkShardTraffic(i int, n admin.NodeTraffic) error {
	unexplained := map[string]float64{"fallbacks": c.metric(i, "objstore_shard_fallback_total")}
	for _, op := range []string{"put", "get", "repair"} {
		for _, transport := range []string{"rdma", "tcp"} {
			unexplained[transport] += c.metric(i, fmt.Sprintf(`objstore_shard_bytes_total{op=%q,transport=%q}`, op, transport))
		}
	}
	for _, p := range n.Peers {
		unexplained["rdma"] -= float64(p.RDMA.TotalBytes)
		unexplained["tcp"] -= float64(p.TCP.TotalBytes)
	}
	for _, f := range n.Fallbacks {
		unexplained["fallbacks"] -= float64(f.Total)
	}
	for name, v := range unexplained {
		if v != 0 {
			return fmt.Errorf("%s: the metrics have %v more than %+v", name, v, n)
		}
	}
	return nil
}

func TestTrafficShowsWhatRDMACarriedAndWhyNot(t *testing.T) {
	rails := &railCluster{cluster: start(t, 4, "OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_RDMA_POOL_BYTES=128MiB",
		"OBJ_S3_RDMA_DIRECT=on", "OBJ_HEDGE_AFTER=1m", "OBJ_PUT_GRACE=10s")}
	rails.waitRails(1)
	const size = 8 << 20
	cl := rails.client(0, nil)
	c := &placedCluster{rails.cluster, &movedBytes{c: rails.cluster}, rails.buffer(cl, size)}
	c.bucket(cl, "bucket")
	body := random(testrand.Stream(t), size)
	copy(c.b.Bytes(), body)
	if put, err := cl.Put(t.Context(), "bucket", "key", c.b, size); err != nil || !put.RDMA {
		t.Fatalf("%+v, %v", put, err)
	}
	c.awaitTraffic("a PUT by RDMA", func(nodes []admin.NodeTraffic) error {
		n := nodes[0]
		if n.ClientRDMA.TotalBytes != size || n.ClientHTTP.TotalBytes != 0 || len(n.Peers) != 3 ||
			slices.ContainsFunc(n.Peers, func(p admin.PeerTraffic) bool { return p.RDMA.TotalBytes+p.TCP.TotalBytes < size/2 }) {
			return fmt.Errorf("%+v", n)
		}
		if !slices.ContainsFunc(n.Peers, func(p admin.PeerTraffic) bool { return p.RDMA.TotalBytes > 0 }) {
			return fmt.Errorf("no shard went by RDMA: %+v", n)
		}
		return c.checkShardTraffic(0, n)
	})

	holders, gateway := c.roles("key")
	c.healthy(t, gateway, "key", body, 0, size)
	c.awaitTraffic("direct placement", func(nodes []admin.NodeTraffic) error {
		nodes[0].ClientRDMA.TotalBytes -= size // the PUT
		for _, i := range holders {
			if nodes[i].ClientRDMA.TotalBytes < size/2 {
				return fmt.Errorf("%+v holds half of the object", nodes[i])
			}
		}
		return nil
	})

	if a := c.do("GET", "/bucket/key", c.token(c.b, 0, 1000)); a.reply != "501" {
		t.Fatalf("a GET into a small window: %v", a)
	}
	c.faults("error read 11 -1") // every READ fails
	if a := c.do("PUT", "/bucket/failed", c.token(c.b, 0, size)); a.status != 500 {
		t.Fatalf("a PUT whose READs fail: %v", a)
	}
	c.put("fallback", body)
	c.awaitTraffic("a decline, a failure and fallbacks", func(nodes []admin.NodeTraffic) error {
		n := nodes[0]
		if !slices.Contains(n.Declines, admin.ReasonCount{Reason: "window", Total: 1, Recent: 1}) || len(n.Failures) == 0 || len(n.Fallbacks) == 0 ||
			n.ClientHTTP.TotalBytes < size || slices.ContainsFunc(n.Peers, func(p admin.PeerTraffic) bool { return p.TCP.TotalBytes < size/2 }) {
			return fmt.Errorf("%+v", n)
		}
		return c.checkShardTraffic(0, n)
	})
}
