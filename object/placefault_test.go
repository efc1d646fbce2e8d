package object

import (
	"fmt"
	"math/rand/v2"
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
func TestEveryByteArrivesOnceWhateverIsPlaced(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	for _, p := range []erasure.Profile{{K: 1, M: 1}, twoPlusTwo, {K: 5, M: 1}} {
		inBubble(t, p.String(), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, uint64(p.K)))
			h, _ := newEncrypting(t, p, defaultTimes, cacheOf(pick[int64](rng, 0, 16<<20)))
			bodies, placed := h.putEveryKind(), int64(0)
			for range 30 {
				entries, c := h.randomBatch(rng, bodies)
				node, refused := ident.Node(1+rng.IntN(p.N())), pick(rng, 0, rng.Uint64()&rng.Uint64())
				c.always, c.avoided = rng.IntN(4) == 0, ident.Node(rng.IntN(3*p.N()))
				c.delay = pick(rng, 0, time.Millisecond, 300*time.Millisecond)
				c.refuse = func(node ident.Node, p *shard.Placement) bool {
					return refused>>((uint64(node)*7+p.Read.Offset>>20)%64)&1 == 1
				}
				h.nodes.Node(node).SetFault(pick(rng, nil, nil, shardtest.Hang(), shardtest.Fail(oerr.Unavailable),
					shardtest.Delay(250*time.Millisecond)))
				e := entries[0]
				if len(entries) == 1 {
					c.expectComplete(h.open(e.Key).WriteRange(t.Context(), c, e.Offset, e.Length))
				} else {
					c.expectComplete(h.writeBatch(c, entries))
				}
				placed += c.placed.Load()
				h.nodes.SetFault(nil)
				<-time.After(pick(rng, 0, 3*time.Second, 2*time.Minute))
			}
			if placed == 0 {
				t.Error("nothing was placed")
			}
		})
	}
}

// Time is simulated, so round trips are counted, not measured.
func TestUnplacedBytesArePipelinedAcrossParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarnessWithPool(t, 1<<30, erasure.Profile{K: 4, M: 1}, 0), randomBody(1, 32<<20)
		h.putParts("key", body, 8<<20)
		node := h.source.View().Drives[h.ref(h.blob("key"), 1).Drive].Node
		h.delayReads(time.Millisecond)
		for name, fault := range map[string]func(*rdmaClient){
			"avoided":  func(c *rdmaClient) { c.avoided = node },
			"refusing": func(c *rdmaClient) { c.refuse = func(n ident.Node, _ *shard.Placement) bool { return n == node } },
			"dead":     func(*rdmaClient) { h.dead.Store(node, true) },
		} {
			c := h.rdmaClient(body)
			c.delay = time.Millisecond
			fault(c)
			took := simulatedTime(func() { c.get("key", 0) })
			placed, sent := int(c.placed.Load()), int(c.unstaged.Load())
			if took > 4*time.Millisecond || sent == 0 || placed+sent != len(body) || (name != "dead" && sent > len(body)/4) {
				t.Errorf("a node is %s: %d bytes placed and %d by DMA in %v", name, placed, sent, took)
			}
			h.dead.Clear()
		}
	})
}

func TestLargeEntriesOfABatchArePlacedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, twoPlusTwo, 0)
		entries, bodies := h.putMany(12, 1<<20, 100)
		h.delayReads(time.Second)
		c := h.rdmaClient(bodies)
		took := simulatedTime(func() { c.expectComplete(h.writeBatch(c, entries)) })
		if c.placed.Load() != 6<<20 || took != time.Second {
			t.Errorf("%d bytes were placed in %v, expected 6 MiB in one round", c.placed.Load(), took)
		}
	})
}

func TestAShardThatFailsItsPlacementGetsARepairRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0), randomBody(1, 2<<20)
		h.put("key", body)
		b := h.blob("key")
		h.mem(b, 1).Corrupt(h.ref(b, 1), 300_000)
		h.expectPlaced(len(body)/2, "key", 0, body)
		h.eventually("a repair row", func() bool { return h.pending() == 1 })
	})
}

func TestALatePlacementIsHedgedOnlyIfItsDriveIsAtFault(t *testing.T) {
	for i, fault := range []shardtest.Fault{shardtest.Hang(), shardtest.Delay(900 * time.Millisecond)} {
		inBubble(t, fmt.Sprint(i), func(t *testing.T) {
			h, body := newHarness(t, twoPlusTwo, 0, defaultTimes), randomBody(1, 10<<20)
			h.put("key", body)
			asked, c := h.delayReads(time.Millisecond), h.rdmaClient(body)
			c.delay = 900 * time.Millisecond
			if c.get("key", 0) != len(body) || c.stops.Load() > 0 || int(asked.Load()) > len(body)+16*shard.BlockSize {
				t.Errorf("behind a slow port: %d bytes read, %d placed, %d stops", asked.Load(), c.placed.Load(), c.stops.Load())
			}

			h.mem(h.blob("key"), 1).SetFault(fault)
			c = h.rdmaClient(body)
			if took := simulatedTime(func() { c.get("key", 0) }); took > 4*h.e.cfg.HedgeCold+10*time.Millisecond || c.stops.Load() != 1 {
				t.Errorf("the first read took %v, with %d stops", took, c.stops.Load())
			}
			if took := simulatedTime(func() { h.expectPlaced(0, "key", 0, body) }); took >= h.e.cfg.HedgeMin {
				t.Errorf("the next read waited %v for the same drive", took)
			}

			h.nodes.SetFault(nil)
			<-time.After(3 * time.Second)
			h.expectPlaced(len(body), "key", 0, body)
		})
	}
}

func TestADriveThatHangsAfterServingAnotherReadIsHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0, defaultTimes), randomBody(1, 2<<20)
		h.put("key", body)
		b, c := h.blob("key"), h.rdmaClient(body)
		h.mem(b, 1).SetFault(shardtest.Hang())
		time.AfterFunc(time.Millisecond, func() { h.e.drives.Health(h.ref(b, 1).Drive).RecordRead(time.Now(), time.Now()) })
		took := simulatedTime(func() { c.get("key", 0) })
		if c.stops.Load() != 1 {
			t.Errorf("the read took %v, with %d stops", took, c.stops.Load())
		}
	})
}
