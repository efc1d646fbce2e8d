package rdma

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/adapter"
	"objstore/shard/shardtest"
)

const (
	senders     = 3
	streams     = 4       // of each sender: 12 MiB are wanted at one time
	pieceBytes  = 1 << 20 // of one transfer, the largest there is
	small       = 4 << 20 // the budget that is tested
	unbounded   = 64 << 20
	incastMoves = 2 // of each stream in one round
)

// reader is a node that reads from all senders, and what was posted on its device.
type reader struct {
	n *testNode
	w *watched
}

// incastNodes are the senders, nodes 1 to 3, and two readers: one with the small budget, one without a bound that matters.
func incastNodes(t testing.TB, lib func(ident.Node) opener) (c *testCluster, bounded, free reader) {
	c = newTestCluster(t)
	for id := ident.Node(1); id <= senders; id++ {
		c.start(t, id, shardtest.NewMem(3), testOptions{lib: lib})
	}
	read := func(id ident.Node, budget int64) reader {
		w := watch(lib(id))
		return reader{c.start(t, id, shardtest.NewMem(3), testOptions{lib: func(ident.Node) opener { return w }, inflight: budget}), w}
	}
	bounded, free = read(senders+1, small), read(senders+2, unbounded)
	c.connect(t)
	return c, bounded, free
}

// round has r read from all senders at the same time and returns bytes a second.
func (c *testCluster) round(t testing.TB, r reader) float64 {
	t.Helper()
	var wg sync.WaitGroup
	begin := time.Now()
	for id := ident.Node(1); id <= senders; id++ {
		for s := range streams {
			wg.Go(func() { c.stream(t, r, id, byte(s), incastMoves) })
		}
	}
	wg.Wait()
	return senders * streams * incastMoves * pieceBytes / time.Since(begin).Seconds()
}

// stream has r pull the same bytes from sender a number of times, and looks at what came.
func (c *testCluster) stream(t testing.TB, r reader, sender ident.Node, seed byte, count int) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	from := c.nodes[sender]
	src, err := from.offering.Get(ctx, pieceBytes)
	if err != nil {
		t.Error(err)
		return
	}
	defer src.Release()
	dst, err := r.n.put.Get(ctx, pieceBytes)
	if err != nil {
		t.Error(err)
		return
	}
	defer dst.Release()
	rand.NewChaCha8([32]byte{seed, byte(sender)}).Read(src.B)
	for done := 0; done < count; {
		clear(dst.B)
		o, err := from.fabric.Offer(ctx, r.n.id, src, src.B)
		if shard.ReasonOf(err) == shard.ReasonConnecting && ctx.Err() == nil { // again: the machine is slow
			<-time.After(time.Millisecond)
			continue
		}
		if err != nil {
			t.Error(err)
			return
		}
		err = r.n.fabric.Pull(ctx, sender, o.Descriptor(), dst.B)
		if why := shard.ReasonOf(err); (why == shard.ReasonPermit || why == shard.ReasonGeneration) && ctx.Err() == nil { // nothing was posted
			o.Withdraw()
			continue
		}
		if done++; err != nil {
			o.Abandon()
			t.Error(err)
			return
		}
		o.Withdraw()
		if !bytes.Equal(dst.B, src.B) {
			t.Errorf("what was read from node %d is not what it offered", sender)
			return
		}
	}
}

// saturate runs at least six rounds, until both readers had enough READs outstanding at once to test the budget.
// How many rounds that takes depends on the scheduler.
func (c *testCluster) saturate(t *testing.T, bounded, free reader) {
	for rounds := 1; rounds <= 30; rounds++ {
		c.round(t, bounded)
		c.round(t, free)
		if t.Failed() || rounds >= 6 && bounded.w.peek() >= small/2 && free.w.peek() > small {
			return
		}
	}
}

// checkBudget holds what was posted, and what was counted, against the budget.
func checkBudget(t *testing.T, bounded, free reader) {
	t.Helper()
	got, other := bounded.w.take(), free.w.take()
	s := bounded.n.fabric.Rails()[0]
	t.Logf("at most %d bytes posted with a budget of %d, %d counted; %d without", got.most, int64(small), s.InflightMost, other.most)
	if got.most > small || s.InflightMost > small || got.most < small/2 || s.InflightBytes != 0 {
		t.Errorf("at most %d bytes were posted (%d as counted, %d now), expected at most %d and at least half of it", got.most, s.InflightMost, s.InflightBytes, int64(small))
	}
	if other.most <= small {
		t.Errorf("without the budget at most %d bytes were posted: the load does not need it", other.most)
	}
	if errs := append(got.errors, other.errors...); len(errs) > 0 {
		t.Errorf("what was posted was not what a queue holds: %q", errs)
	}
}

func TestDeviceOneReaderOfThreeSendersKeepsItsBudget(t *testing.T) {
	lib := library(t)
	c, bounded, free := incastNodes(t, func(ident.Node) opener { return adapter.Library{Library: lib} })
	c.saturate(t, bounded, free)
	checkBudget(t, bounded, free)
}

// BenchmarkDeviceIncast reports the median ratio of the throughput with the budget to the throughput without it.
func BenchmarkDeviceIncast(b *testing.B) {
	lib := library(b)
	c, bounded, free := incastNodes(b, func(ident.Node) opener { return adapter.Library{Library: lib} })
	c.round(b, bounded) // connections and caches
	c.round(b, free)
	var ratios []float64
	for b.Loop() {
		ratios = append(ratios, c.round(b, bounded)/c.round(b, free))
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	if median < 0.9 {
		b.Errorf("throughput ratio is %.3f; want at least 0.9", median)
	}
	b.ReportMetric(median, "throughput-ratio")
	b.ReportMetric(float64(bounded.w.peek())/(1<<20), "peak-MiB-limited")
	b.ReportMetric(float64(free.w.peek())/(1<<20), "peak-MiB-unlimited")
}

func TestOneReaderOfThreeSendersKeepsItsBudget(t *testing.T) {
	d := newDouble()
	c, bounded, free := incastNodes(t, doubleFor(d, senders+2))
	d.setFault(func(_, _ string, _ uint32) (verbs.Status, bool) { // a READ takes as long as on a wire, so that several are out
		<-time.After(time.Millisecond)
		return verbs.StatusSuccess, true
	})
	c.saturate(t, bounded, free)
	checkBudget(t, bounded, free)
}
