package node

import (
	"testing"

	"objstore/internal/ident"
	"objstore/shard"
)

func TestTheTransferMemoryIsDividedInProportionAndNeverOverdrawn(t *testing.T) {
	want := map[string]int64{poolObject: 320 << 20, poolShards: 96 << 20, poolOffers: 96 << 20, poolRepair: 48 << 20}
	least := map[string]int64{poolObject: leastObject, poolShards: leastShards, poolOffers: leastOffers, poolRepair: leastRepair}
	for _, mib := range []int64{62, 64, 126, 300, 510, 560, 2046} {
		r := &rdmaNode{parts: map[string]int64{}}
		r.divide(mib<<20, want)
		var sum int64
		for name, n := range r.parts {
			sum += n
			if n < least[name] || (mib <= 560 || name == poolRepair) && n > want[name] || mib >= 560 && n < want[name] || n%poolUnit != 0 {
				t.Errorf("%d MiB: %s has %d bytes, expected %d to %d", mib, name, n, least[name], want[name])
			}
		}
		if sum > mib<<20 || sum < (mib-4)<<20 {
			t.Errorf("%d MiB: %d bytes are given out", mib, sum)
		}
	}
}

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
