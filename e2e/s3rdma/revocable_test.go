package s3rdma

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
)

func TestByDefaultNodesPlaceOnlyForClientsThatPromise(t *testing.T) {
	needPlacementMemory(t)
	r := newPlacementRig(start(t, 4, noHedge))
	cl := r.goClient(r.gateway, client.TransportDC)
	b := r.buffer(cl, len(r.body))
	token := r.token(b, 0, len(r.body))

	a := r.rawGet(token)
	if a.status != 200 || a.header.Get(rdma.HeaderWrites) != rdma.WritesEnded {
		t.Errorf("without a promise: %v, %v", a, a.header)
	}
	if n := r.metric(r.gateway, notPlacedBytes+`{reason="no_promise"}`); int(n) != len(r.body) {
		t.Errorf("%v bytes were counted as lacking a promise", n)
	}
	for i := range r.nodes {
		if n := r.metric(i, "objstore_s3_rdma_direct_served_total"); n != 0 {
			t.Errorf("node %d got %v orders for clients that promised nothing", i, n)
		}
	}
	r.awaitPlacement(cl, b)

	r.nodeFaults(r.holder, "error write 12 -1")
	r.get(cl, b)
	first := r.metric(r.gateway, "objstore_s3_rdma_direct_not_placed_total")
	before := r.notPlaced(r.gateway, "no_answer") // a node that stalls is counted as silent instead
	for range 5 {
		r.get(cl, b)
	}
	if later := r.notPlaced(r.gateway, "no_answer") - before; first == 0 || later != 0 {
		t.Errorf("a holder without a path failed %v orders of the first GET, and %v later", first, later)
	}
	r.nodeFaults(r.holder)
	r.awaitPlacement(cl, b)

	guess := token[:26] + "0badbeef" + token[34:]
	r.poll("a penalty for guessed keys", func() error {
		if a := r.rawGet(guess, promise()...); a.header.Get(rdma.HeaderReason) != "penalty" {
			return errorf("%v", a)
		}
		return nil
	})
}

func TestInfiniBandNodesPlaceThroughEveryPortInTheGatewaysPartition(t *testing.T) {
	needPlacementMemory(t)
	const otherSubnet, otherPartition = "/pkeys=0x8012/prefix=0xfec0000000000001", "/pkeys=0x8013"
	c := startEach(t, 4, func(i int) []string {
		ports := fmt.Sprintf("mlx5_0@/lid=%d/pkeys=0x8012,mlx5_1@/lid=%d/pkeys=0x8012", 10+i, 20+i)
		if i > 0 {
			ports += fmt.Sprintf(",mlx5_2@/lid=%d%s,mlx5_3@/lid=%d%s", 30+i, otherSubnet, 40+i, otherPartition)
		}
		return []string{noHedge, "OBJ_S3_RDMA_INFINIBAND=trusted", double.EnvDevices + "=" + ports}
	})
	var used []string
	c.poll("storage nodes to use both ports", func() error {
		c.expectBodies("mlx5_0@/lid=7/pkeys=0x8012", "dc", func(a double.Access) bool {
			if a.By != c.nodes[0].Process.PID() && !slices.Contains(used, a.Requester.Device) {
				used = append(used, a.Requester.Device)
			}
			return a.Requester.LID < 30
		}, "--transport", "dc", "--count", "8")
		if len(used) < 2 {
			return errorf("they used %v", used)
		}
		return nil
	})
}

func TestANodeWithLittleMemlockServesWithoutPlacing(t *testing.T) {
	r := &placementRig{orderingRig: newOrderingRig(start(t, 1))}
	n := r.nodes[0]
	n.Prefix = append(n.Prefix, "prlimit", "--memlock=65536", "setpriv", "--bounding-set", "-ipc_lock")
	r.restartAs(r.bin)
	cl := r.goClient(0, client.TransportDC)
	placed := r.get(cl, r.buffer(cl, len(r.body)))
	if placed != 0 || !strings.Contains(n.said(), "leaves no memory for direct placement") {
		t.Errorf("it placed %d bytes, and logged:\n%s", placed, n.said())
	}
	if r.metric(0, unstagedBytes) > 0 || !strings.Contains(n.said(), "copies bodies through staging") {
		t.Errorf("it registered its buffers, or did not say why not:\n%s", n.said())
	}
}
