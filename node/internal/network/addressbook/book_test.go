package addressbook

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
)

func TestOneMembersAddressReconnectsAClusterThatMoved(t *testing.T) {
	c := newCluster(t, 5)
	member := testport.Reserve(t)
	var nodes []*testNode
	for id := ident.Node(2); id <= 5; id++ {
		nodes = append(nodes, c.listen(id, testport.Reserve(t), member).run())
	}
	nodes = append(nodes, c.listen(1, member, member).run()) // last, and naming itself
	waitConnected(t, nodes...)
	for _, n := range nodes {
		if seeds := n.GossipSeeds(); (n.addr != member && !slices.Contains(seeds, member)) || len(seeds) != 4 || n.changes.Load() < 4 {
			t.Errorf("node %d: gossip seeds %v after %d changes", n.cfg.Self.ID, seeds, n.changes.Load())
		}
		must(t, n.Register(t.Context(), n))
	}
	for _, n := range nodes {
		n.catchUp()
		if targets := n.targets(); len(targets) > 0 {
			t.Errorf("node %d still calls %v", n.cfg.Self.ID, targets)
		}
	}
}

func TestTwoNodesExchangeTheirAddresses(t *testing.T) {
	c := newCluster(t, 2)
	one, two := c.address(1), c.address(2)
	a, b := c.listen(1, two, "").run(), c.listen(2, one, "").run()
	waitConnected(t, a, b)
	must(t, a.Register(t.Context(), a))
	if addr, _ := a.Resolve(2); addr != one {
		t.Errorf("while the map has %s, node 2 resolves to %s", c.address(2), addr)
	}
	must(t, b.Register(t.Context(), b))
	if c.address(1) != two || c.address(2) != one {
		t.Errorf("the map has %s and %s", c.address(1), c.address(2))
	}
}

func TestAnAddressIsTakenOverOnlyByTheNodeThatListensThere(t *testing.T) {
	c := newCluster(t, 2)
	taken := c.address(2)
	wrong := c.listen(1, testport.Reserve(t), "")
	wrong.cfg.Self.Internode = taken
	if err := wrong.Register(t.Context(), wrong); !oerr.Is(err, oerr.Unavailable) || c.address(2) != taken {
		t.Errorf("nobody listens: %v; the map has %s", err, c.address(2))
	}
	owner := c.listen(2, taken, "")
	if err := wrong.Register(t.Context(), wrong); !oerr.Is(err, oerr.InvalidArgument) || c.address(2) != taken {
		t.Errorf("its owner listens: %v; the map has %s", err, c.address(2))
	}
	owner.stop()
	moved := c.listen(1, taken, "")
	must(t, moved.Register(t.Context(), moved))
	if addr, ok := moved.Resolve(2); ok {
		t.Errorf("node 2 is down and has lost its address, but resolves to %s", addr)
	}
}

func TestANodeRestoresItsAddressAfterALatePlaceholder(t *testing.T) {
	c := newCluster(t, 2)
	peer := c.listen(2, c.address(2), "")
	n := c.listen(1, testport.Reserve(t), "")
	n.round(t.Context(), n.targets())
	must(t, n.Register(t.Context(), n))
	peer.catchUp()
	c.apply(cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: 1, Internode: placeholder(1)}})
	peer.catchUp()
	waitConnected(t, peer, n) // or Raft could not tell node 1
	n.run().catchUp()
	testwait.Until(t, "the address to be restored", func() bool { return c.address(1) == n.addr })
}

func TestHintsYieldToTheMap(t *testing.T) {
	c := newCluster(t, 2)
	n := c.listen(1, c.address(1), "")
	must(t, n.Register(t.Context(), n))
	expect := func(when, want string) {
		t.Helper()
		if got, _ := n.Resolve(2); got != want {
			t.Errorf("%s: node 2 resolves to %q, expected %q", when, got, want)
		}
	}
	register := func(node cluster.Node) {
		c.apply(cluster.Command{Op: cluster.OpUpdateNode, Node: &node})
		n.catchUp()
	}
	older := describe(2, "older:1")
	current := describe(2, "current:1")
	newer := describe(2, "newer:1")
	n.record(2, locationOf(&current))
	register(older)
	expect("while an earlier start is replayed", "current:1")
	register(current)
	register(newer)
	expect("after a later start", "newer:1")
	register(cluster.Node{ID: 2, Removed: true})
	n.record(2, locationOf(&current))
	expect("after removal", "")
}

func TestAHintThatNeverReachedTheMapIsCorrected(t *testing.T) {
	c := newCluster(t, 2)
	n := c.listen(1, c.address(1), "")
	must(t, n.Register(t.Context(), n))
	gone := describe(2, testport.Reserve(t))
	n.record(2, locationOf(&gone))
	back := c.listen(2, c.address(2), "") // it does not announce itself
	waitConnected(t, n.run(), back)
}

func TestANodeThatMissedTheMoveIsToldWhenItComesBack(t *testing.T) {
	c := newCluster(t, 2)
	stale := c.listen(2, c.address(2), "")
	moved := c.listen(1, testport.Reserve(t), "")
	must(t, moved.Register(t.Context(), moved))
	moved.run().LivenessChanged(2, true)
	waitConnected(t, stale, moved)
	testwait.Until(t, "the greeting to end", func() bool {
		moved.mu.RLock()
		defer moved.mu.RUnlock()
		return len(moved.mu.greet) == 0
	})
}

func TestRemovedNodesAndOtherClustersGiveNoHints(t *testing.T) {
	c := newCluster(t, 2)
	gone := c.listen(2, testport.Reserve(t), "")
	c.apply(cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: 2, Removed: true}})
	n, foreign := c.listen(1, testport.Reserve(t), ""), newCluster(t, 2).listen(2, testport.Reserve(t), "")
	for _, other := range []*testNode{gone, foreign} {
		if n.round(t.Context(), []string{other.addr}).answered || other.round(t.Context(), []string{n.addr}).answered {
			t.Error("the exchange succeeded")
		}
		if len(n.mu.hints)+len(other.mu.hints) > 0 {
			t.Errorf("hints %v and %v", n.mu.hints, other.mu.hints)
		}
	}
}

func TestTheLogSaysWhatToDoWhenNoPeerAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the first warning")
	}
	t.Parallel()
	c := newCluster(t, 3)
	n := c.listen(1, testport.Reserve(t), "").run()
	testwait.Until(t, "the warning", func() bool { return n.logged("--existing --join HOST:PORT") })
}

func FuzzDecodeMessage(f *testing.F) {
	n := describe(1, "10.0.0.1:9002")
	valid, _ := json.Marshal(message{Self: locationOf(&n), Others: map[ident.Node]string{2: "[::1]:1"}})
	f.Add(valid)
	f.Add([]byte(strings.Replace(string(valid), "[::1]:1", "no port", 1)))
	f.Add([]byte(`{"self":{}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := decodeMessage(data)
		if err != nil {
			return
		}
		if m.Self.StartID.IsZero() || len(m.Others) > cluster.MaxNodes {
			t.Fatalf("accepted %+v", m)
		}
		for _, addr := range m.Others {
			if !strings.Contains(addr, ":") || len(addr) > cluster.MaxAddrLen {
				t.Fatalf("accepted address %q", addr)
			}
		}
	})
}
