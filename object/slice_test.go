package object

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/shardtest"
)

//test:race-soak
func TestRandomBatchesDeliverTheirRangesInOrder(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 3, M: 2}, {K: 8, M: 4}} {
		inBubble(t, p.String(), func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			rng, h := rand.New(rand.NewPCG(seed, 0)), newHarness(t, p, 0)
			keys, bodies := []string{"parts", "inline", "small", "stripes"}, [][]byte{randomBody(0, 9<<20+5)}
			h.putParts("parts", bodies[0], 8<<20+3)
			for i, size := range []int{5000, 30_001, 1<<20 + 70_000} {
				bodies = append(bodies, randomBody(uint64(i), size))
				h.put(keys[i+1], bodies[i+1])
			}
			var entries []BatchEntry
			var want []byte
			add := func(i, off, n int) {
				entries = append(entries, BatchEntry{Key: keys[i], Offset: int64(off), Length: int64(n)})
				want = append(want, bodies[i][off:min(off+n, len(bodies[i]))]...)
			}
			for round := range 200 {
				i := rng.IntN(len(keys))
				add(i, rng.IntN(len(bodies[i])), rng.IntN(1<<rng.IntN(20)))
				if round == 150 {
					add(0, 8<<20-9, 99) // across parts
					add(3, 1, 2<<20)    // two large ranges, of which the second is joined
					add(0, 7<<20, 900_000)
					add(0, 7<<20+900_000, 900_000)
				}
			}
			dma := &fakeDMA{t: t}
			if err := h.writeBatch(dma, entries); err != nil || !bytes.Equal(dma.Bytes(), want) || dma.total != len(want) {
				t.Fatalf("by DMA: %v, or wrong bytes; %d of %d avoided a copy", err, dma.total, len(want))
			}
			for _, i := range rng.Perm(p.N())[:p.M] {
				h.nodes.Node(ident.Node(i + 1)).SetDown(true)
			}
			h.expectBatch(entries, want)
			defer h.exhaustReadMemory()()
			mem := h.e.reader.Windows.Small // room for the least slice, but not for a fetch beside it
			defer occupy(mem, mem.Capacity()-340<<10)()
			h.expectBatch(entries, want)
		})
	}
}

// batchCounter counts the calls of ReadBatch on all nodes.
type batchCounter struct {
	shard.Dialer
	calls atomic.Int64
}

type batchCounted struct {
	shard.Endpoint
	calls *atomic.Int64
}

func (c *batchCounter) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := c.Dialer.Endpoint(node, length)
	return batchCounted{ep, &c.calls}, transport
}

func (c batchCounted) ReadBatch(ctx context.Context, reads []*shard.BatchRead) {
	c.calls.Add(1)
	shard.ReadEach(ctx, c.Endpoint, reads)
}

func TestStridedRangesReadEachBlockOnceWithOneCallToEachNode(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
	body, counter := randomBody(1, 8<<20), &batchCounter{Dialer: h.nodes}
	h.dial(counter)
	h.putParts("key", body, 8<<20)
	var entries []BatchEntry
	var want []byte
	for off := int64(0); off < 4<<20; off += 4096 {
		entries, want = append(entries, BatchEntry{Key: "key", Offset: off, Length: 1000}), append(want, body[off:][:1000]...)
	}
	var reads atomic.Int64
	h.nodes.SetFault(func(context.Context, shardtest.Call) error {
		reads.Add(1)
		return nil
	})
	h.expectBatch(entries, want)
	if got := h.shardBytes()["tcp get"]; got != 4<<20 || counter.calls.Load() != 2 || reads.Load() != 4<<20/(256<<10) {
		t.Errorf("%d shard bytes in %d reads and %d calls", got, reads.Load(), counter.calls.Load())
	}
}

func TestABatchGetsAroundBadShardsAndDrives(t *testing.T) {
	run := func(name string, f func(t *testing.T, h *harness, entries []BatchEntry, want []byte)) {
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 4, M: 2}, 0, defaultTimes)
			entries, want := h.putMany(60, 30_000, 50_001, 100)
			f(t, h, entries, want)
		})
	}
	run("damage is rebuilt and reported", func(_ *testing.T, h *harness, entries []BatchEntry, want []byte) {
		a, b := h.blob("0"), h.blob("1")
		h.mem(a, 1).Corrupt(h.ref(a, 1), 5)
		h.mem(b, 3).Drop(h.ref(b, 3))
		h.expectBatch(entries, want)
		h.eventually("both shards have repair rows", func() bool { return h.pending() == 2 })
	})
	run("a hung drive is left, and then avoided", func(t *testing.T, h *harness, entries []BatchEntry, want []byte) {
		h.nodes.Node(3).SetFault(shardtest.Hang(shardtest.OpRead))
		for _, limit := range []time.Duration{h.e.cfg.HedgeMax, 0} {
			began := time.Now()
			h.expectBatch(entries, want)
			if time.Since(began) > limit {
				t.Errorf("the batch took %s of fake time, want at most %s", time.Since(began), limit)
			}
		}
	})
	run("overload causes no further reads", func(t *testing.T, h *harness, entries []BatchEntry, want []byte) {
		asked := h.delayReads(h.e.cfg.HedgeCold)
		h.expectBatch(entries, want)
		if asked.Load() != 20*4*(8<<10+16<<10) {
			t.Errorf("asked for %d bytes, want each data shard once", asked.Load())
		}
	})
	run("a read that ignores its context keeps its buffer", func(t *testing.T, h *harness, entries []BatchEntry, want []byte) {
		var stuck atomic.Bool
		free := make(chan struct{})
		defer close(free)
		h.nodes.SetFault(func(context.Context, shardtest.Call) error {
			if !stuck.Swap(true) {
				<-free
			}
			return nil
		})
		h.expectBatch(entries, want)
		if h.pool.InUse() < int64(len(want)) {
			t.Errorf("only %d bytes are held while the drive may write to the slice", h.pool.InUse())
		}
	})
	run("a lost object ends the stream", func(t *testing.T, h *harness, entries []BatchEntry, want []byte) {
		b := h.blob("3")
		for i := range 3 {
			h.mem(b, i).Corrupt(h.ref(b, i), 5)
		}
		if err := h.writeBatch(&verifier{want}, entries); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("got %v, want Unavailable", err)
		}
	})
	run("a client leaves", func(t *testing.T, h *harness, entries []BatchEntry, _ []byte) {
		h.nodes.SetFault(shardtest.Hang(shardtest.OpRead))
		b, ranges := h.openBatch(entries)
		defer b.Close()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if err := b.WriteRanges(ctx, io.Discard, ranges); !oerr.Is(err, oerr.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
	})
	run("stalled clients leave memory to others", func(t *testing.T, h *harness, entries []BatchEntry, want []byte) {
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 60 {
			b, ranges := h.openBatch(entries[:40])
			wg.Go(func() {
				defer b.Close()
				_ = b.WriteRanges(ctx, newPacedClient(want, 0), ranges)
			})
		}
		synctest.Wait()
		if !h.e.reader.Windows.Scarce() {
			t.Error("the stalled clients did not use up the memory")
		}
		h.expectBatch(entries, want)
		<-time.After(2 * h.e.cfg.WindowTime)
		if h.pool.InUse() != 0 {
			t.Errorf("the stalled clients hold %d bytes", h.pool.InUse())
		}
		cancel()
		wg.Wait()
	})
}

func TestABatchSalvagesScatteredDamage(t *testing.T) {
	inBubble(t, "4+3", func(t *testing.T) {
		seed, body := rand.Uint64(), randomBody(1, 8<<20)
		h := newHarness(t, erasure.Profile{K: 4, M: 3}, 0, defaultTimes)
		h.put("key", body)
		b, damage := h.blob("key"), shardtest.RandomDamage(rand.New(rand.NewPCG(seed, 0)), 4, 3, 2<<20)
		t.Logf("seed %d: %s", seed, damage)
		for i := range 7 {
			damage.Apply(i, h.mem(b, i), h.ref(b, i))
		}
		h.expectBatch([]BatchEntry{{Key: "key", Offset: 5<<20 - 9, Length: 900_000}, {Key: "key", Length: 900_000}},
			slices.Concat(body[5<<20-9:][:900_000], body[:900_000]))
	})
}

func TestABatchFollowsMovedShards(t *testing.T) {
	for name, move := range map[string]func(*moving){
		"during the move": func(m *moving) {
			m.source.Set(m.started)
			m.carry(0)
		},
		"on an old map": func(m *moving) {
			m.source.SetNext(m.started)
			m.carryAll()
		},
	} {
		inBubble(t, name, func(t *testing.T) {
			m := newMoving(t, erasure.Profile{K: 2, M: 2}, 200_000)
			move(m)
			m.expectBatch([]BatchEntry{{Key: "key", Length: -1}}, m.body)
			<-time.After(time.Second)
			if m.pending() != 0 || m.events.count(EventDegraded) != 0 {
				t.Errorf("%d repair rows and %d rebuilds for healthy shards", m.pending(), m.events.count(EventDegraded))
			}
		})
	}
}
