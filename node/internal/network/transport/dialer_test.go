package transport

import (
	"testing"

	"objstore/internal/ident"
	"objstore/shard"
)

type namedEndpoint struct {
	shard.Endpoint
	name string
}

func TestOnlyLargeShardsOfOtherNodesGoByRDMA(t *testing.T) {
	d := newDialer(1, namedEndpoint{name: "local"}, func(ident.Node) shard.Endpoint { return namedEndpoint{name: "tcp"} })
	for _, on := range []bool{false, true} {
		if on {
			d.rdma, d.rdmaMin = func(ident.Node) shard.Endpoint { return namedEndpoint{name: "rdma"} }, 1<<20
		}
		for _, c := range []struct {
			node   ident.Node
			length uint64
			want   string
		}{{1, 8 << 20, "local"}, {2, 1<<20 - 4096, "tcp"}, {2, 1 << 20, "rdma"}, {2, 0, "tcp"}} {
			want := c.want
			if !on && want == "rdma" {
				want = "tcp"
			}
			if ep, name := d.Endpoint(c.node, c.length); name != want || ep.(namedEndpoint).name != want {
				t.Errorf("RDMA on %v: %d bytes to node %d by %s, expected %s", on, c.length, c.node, name, want)
			}
		}
	}
}
