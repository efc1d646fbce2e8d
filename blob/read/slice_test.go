package read_test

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

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

//test:race-soak
func TestRandomBatchesDeliverTheirRangesInOrder(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 3, M: 2}, {K: 8, M: 4}} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			rng, h := rand.New(rand.NewPCG(seed, 0)), blobtest.New(t, p, 0)
			keys, bodies := []string{"parts", "inline", "small", "stripes"}, [][]byte{blobtest.RandomBody(0, 9<<20+5)}
			h.PutParts("parts", bodies[0], 8<<20+3)
			for i, size := range []int{5000, 30_001, 1<<20 + 70_000} {
				bodies = append(bodies, blobtest.RandomBody(uint64(i), size))
				h.Put(keys[i+1], bodies[i+1])
			}
			var entries []object.BatchEntry
			var want []byte
			add := func(i, off, n int) {
				entries = append(entries, object.BatchEntry{Key: keys[i], Offset: int64(off), Length: int64(n)})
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
			dma := &blobtest.FakeDMA{T: t}
			if err := h.WriteBatch(dma, entries); err != nil || !bytes.Equal(dma.Bytes(), want) || dma.Total != len(want) {
				t.Fatalf("by DMA: %v, or wrong bytes; %d of %d avoided a copy", err, dma.Total, len(want))
			}
			for _, i := range rng.Perm(p.N())[:p.M] {
				h.Nodes.Node(ident.Node(i + 1)).SetDown(true)
			}
			h.ExpectBatch(entries, want)
			defer exhaustReadMemory(h)()
			mem := h.Reader.Windows.Small // room for the least slice, but not for a fetch beside it
			defer blobtest.Occupy(mem, mem.Capacity()-340<<10)()
			h.ExpectBatch(entries, want)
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
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
	body, counter := blobtest.RandomBody(1, 8<<20), &batchCounter{Dialer: h.Nodes}
	h.Dial(counter)
	h.PutParts("key", body, 8<<20)
	var entries []object.BatchEntry
	var want []byte
	for off := int64(0); off < 4<<20; off += 4096 {
		entries, want = append(entries, object.BatchEntry{Key: "key", Offset: off, Length: 1000}),
			append(want, body[off:][:1000]...)
	}
	var reads atomic.Int64
	h.Nodes.SetFault(func(context.Context, shardtest.Call) error {
		reads.Add(1)
		return nil
	})
	h.ExpectBatch(entries, want)
	if got := shardBytes(h)["tcp get"]; got != 4<<20 || counter.calls.Load() != 2 || reads.Load() != 4<<20/(256<<10) {
		t.Errorf("%d shard bytes in %d reads and %d calls", got, reads.Load(), counter.calls.Load())
	}
}

func TestABatchGetsAroundBadShardsAndDrives(t *testing.T) {
	run := func(name string, f func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte)) {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 4, M: 2}, 0, blobtest.DefaultTimeouts)
			entries, want := h.PutMany(60, 30_000, 50_001, 100)
			f(t, h, entries, want)
		})
	}
	run("damage is rebuilt and reported", func(_ *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte) {
		a, b := h.Blob("0"), h.Blob("1")
		h.Mem(a, 1).Corrupt(h.Ref(a, 1), 5)
		h.Mem(b, 3).Drop(h.Ref(b, 3))
		h.ExpectBatch(entries, want)
		h.Eventually("both shards have repair rows", func() bool { return h.RepairRows() == 2 })
	})
	run("a hung drive is left, and then avoided", func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte) {
		h.Nodes.Node(3).SetFault(shardtest.Hang(shardtest.OpRead))
		for _, limit := range []time.Duration{h.Reader.HedgeMax, 0} {
			began := time.Now()
			h.ExpectBatch(entries, want)
			if time.Since(began) > limit {
				t.Errorf("the batch took %s of fake time, want at most %s", time.Since(began), limit)
			}
		}
	})
	run("overload causes no further reads", func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte) {
		asked := delayReads(h, h.Reader.HedgeCold)
		h.ExpectBatch(entries, want)
		if asked.Load() != 20*4*(8<<10+16<<10) {
			t.Errorf("asked for %d bytes, want each data shard once", asked.Load())
		}
	})
	run("a read that ignores its context keeps its buffer", func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte) {
		var stuck atomic.Bool
		free := make(chan struct{})
		defer close(free)
		h.Nodes.SetFault(func(context.Context, shardtest.Call) error {
			if !stuck.Swap(true) {
				<-free
			}
			return nil
		})
		h.ExpectBatch(entries, want)
		if h.Pool.InUse() < int64(len(want)) {
			t.Errorf("only %d bytes are held while the drive may write to the slice", h.Pool.InUse())
		}
	})
	run("a lost object ends the stream", func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte) {
		b := h.Blob("3")
		for i := range 3 {
			h.Mem(b, i).Corrupt(h.Ref(b, i), 5)
		}
		if err := h.WriteBatch(&blobtest.Verifier{Want: want}, entries); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("got %v, want Unavailable", err)
		}
	})
	run("a client leaves", func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, _ []byte) {
		h.Nodes.SetFault(shardtest.Hang(shardtest.OpRead))
		b, ranges := h.OpenBatch(entries)
		defer b.Close()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if err := b.WriteRanges(ctx, blobtest.To(io.Discard), ranges); !oerr.Is(err, oerr.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
	})
	run("stalled clients leave memory to others", func(t *testing.T, h *blobtest.Harness, entries []object.BatchEntry, want []byte) {
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 60 {
			b, ranges := h.OpenBatch(entries[:40])
			wg.Go(func() {
				defer b.Close()
				_ = b.WriteRanges(ctx, blobtest.To(blobtest.NewPacedClient(want, 0)), ranges)
			})
		}
		synctest.Wait()
		if !h.Reader.Windows.Scarce() {
			t.Error("the stalled clients did not use up the memory")
		}
		h.ExpectBatch(entries, want)
		<-time.After(2 * h.Reader.WindowTime)
		if h.Pool.InUse() != 0 {
			t.Errorf("the stalled clients hold %d bytes", h.Pool.InUse())
		}
		cancel()
		wg.Wait()
	})
}

func TestABatchSalvagesScatteredDamage(t *testing.T) {
	blobtest.InBubble(t, "4+3", func(t *testing.T) {
		seed, body := rand.Uint64(), blobtest.RandomBody(1, 8<<20)
		h := blobtest.New(t, erasure.Profile{K: 4, M: 3}, 0, blobtest.DefaultTimeouts)
		h.Put("key", body)
		b, damage := h.Blob("key"), shardtest.RandomDamage(rand.New(rand.NewPCG(seed, 0)), 4, 3, 2<<20)
		t.Logf("seed %d: %s", seed, damage)
		for i := range 7 {
			damage.Apply(i, h.Mem(b, i), h.Ref(b, i))
		}
		h.ExpectBatch([]object.BatchEntry{{Key: "key", Offset: 5<<20 - 9, Length: 900_000}, {Key: "key", Length: 900_000}},
			slices.Concat(body[5<<20-9:][:900_000], body[:900_000]))
	})
}

func TestABatchFollowsMovedShards(t *testing.T) {
	for name, move := range map[string]func(*moving){
		"during the move": func(m *moving) {
			m.Source.Set(m.started)
			m.carry(0)
		},
		"on an old map": func(m *moving) {
			m.Source.SetNext(m.started)
			m.carryAll()
		},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			m := newMoving(t, erasure.Profile{K: 2, M: 2}, 200_000)
			move(m)
			m.ExpectBatch([]object.BatchEntry{{Key: "key", Length: -1}}, m.body)
			<-time.After(time.Second)
			if m.RepairRows() != 0 || m.Events.Count(blob.EventDegraded) != 0 {
				t.Errorf("%d repair rows and %d rebuilds for healthy shards", m.RepairRows(), m.Events.Count(blob.EventDegraded))
			}
		})
	}
}
