package rdma

import (
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// testHosts is a fabric in memory with several devices per node. Device "n2d0" is the first one of node 2.
type testHosts struct {
	*double
	names   map[ident.Node][]string
	subnets []netip.Prefix
}

// newTestHosts takes one string per node. Spaces separate its ports and "+" the addresses of a port; "-" has no address.
func newTestHosts(hosts ...string) *testHosts {
	h := &testHosts{double: newDouble(), names: map[ident.Node][]string{}}
	for i, ports := range hosts {
		node := ident.Node(i + 1)
		for j, port := range strings.Fields(ports) {
			dev := h.add(fmt.Sprintf("n%dd%d", node, j), "", verbs.GID{})
			h.names[node] = append(h.names[node], dev.name)
			if dev.noGID = port == "-"; dev.noGID {
				continue
			}
			addrs := strings.Split(port, "+")
			for _, addr := range addrs {
				h.subnets = append(h.subnets, netip.MustParsePrefix(addr+"/24"))
			}
			dev.gid = gidOf(addrs[0])
			for k, addr := range addrs[1:] {
				dev.more = append(dev.more, verbs.GIDEntry{Index: 4 + k, GID: gidOf(addr), Type: verbs.GIDTypeRoCEv2, NetDev: "vlan"})
			}
		}
	}
	return h
}

func gidOf(addr string) verbs.GID { return verbs.GIDFromAddr(netip.MustParseAddr(addr)) }

// start starts the nodes, introduces them to each other, and returns the first two.
func (h *testHosts) start(t *testing.T, o testOptions) (a, b *testNode) {
	t.Helper()
	o.lib = func(id ident.Node) opener { return h.only(h.names[id]...) }
	config := o.config
	o.config = func(id ident.Node, cfg *Config) {
		cfg.subnets = h.subnets
		if config != nil {
			config(id, cfg)
		}
	}
	c := newTestCluster(t)
	var ids []ident.Node
	for id := range h.names {
		c.start(t, id, shardtest.NewMem(3), o)
		ids = append(ids, id)
	}
	for i := len(ids); i > 0; i-- { // the lowest node dials first, so the others must know it by then
		c.nodes[ident.Node(i)].fabric.SetPeers(ids)
	}
	return c.nodes[1], c.nodes[2]
}

// change modifies a device and reports the event.
func (h *testHosts) change(name string, event verbs.EventType, modify func(*doubleDevice)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	modify(h.devices[name])
	h.devices[name].events <- verbs.AsyncEvent{Type: event}
}

// connections lists the pairs of rails that are ready on both nodes.
func connections(a, b *testNode) string {
	var pairs []string
	for _, x := range a.fabric.Paths() {
		for _, y := range b.fabric.Paths() {
			if x.State == "ready" && y.State == "ready" && x.Generation == y.Generation {
				pairs = append(pairs, strings.ReplaceAll(x.Rail+"-"+y.Rail, ":1", ""))
			}
		}
	}
	return strings.Join(pairs, " ")
}

func waitConnections(t *testing.T, a, b *testNode, want string) {
	t.Helper()
	testwait.Until(t, "the connections are "+want, func() bool { return connections(a, b) == want })
}

// roundTrip writes a shard to node 2, reads it back and compares it.
func roundTrip(t *testing.T, from *testNode, size int) error {
	s, data, crcs := testShard(1, size)
	ctx, ep := within(t, patience), from.shards.Moved(2)
	if err := put(ctx, from, ep, s, data, crcs); err != nil {
		return err
	}
	return getShard(ctx, from, ep, s, data)
}

const bothRails = "n1d0-n2d0 n1d1-n2d1"

func twoRails(t *testing.T, o testOptions) (h *testHosts, a, b *testNode) {
	t.Helper()
	h = newTestHosts("10.0.0.1 10.0.1.1", "10.0.0.2 10.0.1.2")
	a, b = h.start(t, o)
	waitConnections(t, a, b, bothRails)
	return h, a, b
}

func testBuffer(t *testing.T, n *testNode) *shard.Buf {
	t.Helper()
	buf, err := n.put.Get(within(t, patience), shard.BlockSize)
	check(t, err)
	t.Cleanup(buf.Release)
	return buf
}

func TestOffersOnOneRailDoNotRetireAnother(t *testing.T) {
	t.Parallel()
	_, a, b := twoRails(t, testOptions{})
	ctx, gen := within(t, patience), b.fabric.Paths()[1].Generation
	for end := time.Now().Add(strangeFor + 200*time.Millisecond); time.Now().Before(end); <-time.After(20 * time.Millisecond) {
		_, err := b.fabric.of(ctx, a.id, gen)
		check(t, err)
	}
	if lost := b.fabric.Rails()[0].Lost; len(lost) > 0 {
		t.Errorf("the idle rail lost connections: %v", lost)
	}
}

func TestEachPeerUsesEveryRail(t *testing.T) {
	a, b := newTestHosts("10.0.0.1 10.0.1.1", "10.0.0.2 10.0.1.2", "10.0.0.3 10.0.1.3").start(t, testOptions{})
	c := a.cluster.nodes[3]
	waitConnections(t, a, b, bothRails)
	waitConnections(t, a, c, "n1d0-n3d0 n1d1-n3d1")
	ctx, src := within(t, patience), testBuffer(t, a)
	for _, to := range []*testNode{b, c, b, c} {
		o, err := a.fabric.Offer(ctx, to.id, src, src.B)
		check(t, err)
		check(t, to.fabric.Pull(ctx, a.id, o.Descriptor(), testBuffer(t, to).B))
		o.Withdraw()
	}
	for _, r := range b.fabric.Rails() {
		if r.PulledBytes < probeSize+shard.BlockSize {
			t.Errorf("%s carried no offer", r.Rail)
		}
	}
}

func TestLosingARailFailsNoShardEvenWithoutTCP(t *testing.T) {
	for _, lost := range []string{"n1d0", "n2d1"} {
		t.Run(lost, func(t *testing.T) {
			h, a, b := twoRails(t, testOptions{require: true})
			var reads atomic.Int64
			h.setFault(func(string, string, uint32) (verbs.Status, bool) {
				if reads.Add(1) == 20 {
					h.change(lost, verbs.EventPortError, func(d *doubleDevice) { d.active = false })
				}
				return verbs.StatusSuccess, true
			})
			var load sync.WaitGroup
			for range 4 {
				load.Go(func() {
					if err := roundTrip(t, a, 6<<20); err != nil {
						t.Error(err)
					}
				})
			}
			load.Wait()
			healthy := map[string]int{"n1d0": 1, "n2d1": 0}[lost]
			for _, n := range []*testNode{a, b} {
				if r := n.fabric.Rails()[healthy]; len(r.Lost) > 0 {
					t.Errorf("%s lost connections: %v", r.Rail, r.Lost)
				}
			}
			h.change(lost, verbs.EventPortActive, func(d *doubleDevice) { d.active = true })
			waitConnections(t, a, b, bothRails)
		})
	}
}

// A node that only offers posts nothing, so its adapter never notices that the other end is gone.
func TestAWriterLearnsThatThePeerLostARail(t *testing.T) {
	h, a, b := twoRails(t, testOptions{require: true})
	h.change("n2d1", verbs.EventPortError, func(d *doubleDevice) { d.active = false })
	waitConnections(t, a, b, "n1d0-n2d0")
	s, data, crcs := testShard(1, 2<<20)
	check(t, put(within(t, patience), a, a.shards.Moved(2), s, data, crcs))
	testwait.Until(t, "the writer gives the connection up", func() bool { return a.fabric.Paths()[1].State != "ready" })
}

func TestAnAbandonedOfferCannotBeReadOnAnyRail(t *testing.T) {
	_, a, b := twoRails(t, testOptions{require: true})
	ctx := within(t, patience)
	src, err := a.offering.Get(ctx, shard.BlockSize)
	check(t, err)
	o, err := a.fabric.Offer(ctx, b.id, src, src.B)
	check(t, err)
	src.Release()
	o.Abandon()
	testwait.Until(t, "the memory is free", func() bool { return a.offering.InUse() == 0 })
	if err := b.fabric.Pull(ctx, a.id, o.Descriptor(), testBuffer(t, b).B); err == nil {
		t.Error("the peer read memory that was given back")
	}
}

func TestAGenerationMismatchHealsWhileAnotherRailIsDown(t *testing.T) {
	t.Parallel()
	h, a, b := twoRails(t, testOptions{})
	h.change("n2d1", verbs.EventPortError, func(d *doubleDevice) { d.active = false })
	waitConnections(t, a, b, "n1d0-n2d0")
	dst, gen := testBuffer(t, b), b.fabric.Paths()[0].Generation
	unknown := descriptor{gen: gen + 1000, count: 1, pieces: [maxPieces]piece{{length: shard.BlockSize}}}
	testwait.Until(t, "the remaining connection is replaced", func() bool {
		return b.fabric.Pull(t.Context(), a.id, unknown.append(nil), dst.B) != nil && b.fabric.Paths()[0].Generation != gen
	})
	waitConnections(t, a, b, "n1d0-n2d0")
}

func TestWithoutTCPAWriteWaitsForTheReconnect(t *testing.T) {
	t.Parallel()
	_, a, b := twoRails(t, testOptions{require: true})
	ctx, src := within(t, patience), testBuffer(t, a)
	s, data, crcs := testShard(1, 1<<20)
	o, err := a.fabric.Offer(ctx, b.id, src, src.B)
	check(t, err)
	began := time.Now()
	o.Abandon()
	// An overloaded machine may use up the wait. Failing sooner is the defect.
	if err := put(ctx, a, a.shards.Moved(2), s, data, crcs); err != nil && time.Since(began) < connectWait {
		t.Error(err)
	}
}
