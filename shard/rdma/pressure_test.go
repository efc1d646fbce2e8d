package rdma

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/shardtest"
)

// doubleFor gives n nodes a device each.
func doubleFor(d *double, n int) func(ident.Node) opener {
	for i := 1; i <= n; i++ {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
		d.add(fmt.Sprintf("d%d", i), addr.String(), verbs.GIDFromAddr(addr))
	}
	return func(id ident.Node) opener { return d.only(fmt.Sprintf("d%d", id)) }
}

// underPressure has one node pull from another with the fewest work requests that there can be: what limits posting is
// the credits, and every transfer still arrives.
func underPressure(t *testing.T, lib func(ident.Node) opener) {
	const pulls, each = 8, 8
	c := newTestCluster(t)
	w := watch(lib(2))
	c.start(t, 1, shardtest.NewMem(1), testOptions{lib: lib, depth: minDepth})
	r := reader{c.start(t, 2, shardtest.NewMem(3), testOptions{lib: func(ident.Node) opener { return w }, depth: minDepth}), w}
	c.connect(t)
	w.take()
	before := r.n.fabric.Paths()[0].Generation
	var wg sync.WaitGroup
	for i := range pulls {
		wg.Go(func() { c.stream(t, r, 1, byte(i), each) })
	}
	wg.Wait()
	got, s := w.take(), r.n.fabric.Rails()[0]
	t.Logf("%d READs, at most %d at one time, with %d credits", got.posts, got.work, queuePairs*minDepth)
	if got.work > queuePairs*minDepth || got.work < queuePairs {
		t.Errorf("at most %d READs were posted at one time, expected %d to %d", got.work, queuePairs, queuePairs*minDepth)
	}
	if want := pulls * each * pieceBytes / chunkSize; got.posts < want {
		t.Errorf("%d READs were posted for %d transfers, expected at least %d", got.posts, pulls*each, want)
	}
	if len(got.errors) > 0 {
		t.Errorf("what was posted was not what the queue holds: %q", got.errors)
	}
	if s.PulledBytes < pulls*each*pieceBytes || s.Failed != 0 || s.UnknownCompletion != 0 || s.InflightBytes != 0 {
		t.Errorf("%d bytes were pulled, %d pulls failed, %d completions were unknown, %d bytes are in flight; expected %d and nothing else",
			s.PulledBytes, s.Failed, s.UnknownCompletion, s.InflightBytes, pulls*each*pieceBytes)
	}
	if p := r.n.fabric.Paths()[0]; p.Generation != before || p.State != "ready" {
		t.Errorf("the connection is %s, of generation %d; before %d", p.State, p.Generation, before)
	}
}

func TestDeviceCreditsLimitWhatIsPosted(t *testing.T) {
	lib := library(t)
	underPressure(t, func(ident.Node) opener { return adapter.Library{Library: lib} })
}

func TestCreditsLimitWhatIsPosted(t *testing.T) {
	underPressure(t, doubleFor(newDouble(), 2))
}

// TestDeviceRefusesQueuePairsThatCouldOverrunTheQueue: the last guard is the device's.
func TestDeviceRefusesQueuePairsThatCouldOverrunTheQueue(t *testing.T) {
	a, _, _ := deviceNodes(t, testOptions{})
	o, hold, _, err := a.fabric.rails()[0].hold()
	check(t, err)
	defer hold.Release()
	q, err := o.Dev.CreateQueue(queuePairs)
	check(t, err)
	defer func() { check(t, q.Close()) }()
	depth := q.(interface{ Depth() int }).Depth()
	p, err := o.PD.CreatePair(q, depth+1)
	if err == nil {
		check(t, p.Close())
		t.Fatalf("a queue pair of %d work requests was made for a queue of %d", depth+1, depth)
	}
	t.Log(err)
}
