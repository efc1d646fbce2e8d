package read_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/shardtest"
)

//test:race-soak
func TestEveryByteArrivesOnceWhateverIsPlaced(t *testing.T) {
	rounds := 30
	if testing.Short() {
		rounds = 15
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	for _, p := range []erasure.Profile{{K: 1, M: 1}, blobtest.TwoPlusTwo, {K: 5, M: 1}} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, uint64(p.K)))
			h := blobtest.New(t, p, 0, blobtest.DefaultTimeouts, cacheOf(blobtest.Pick[int64](rng, 0, 16<<20)))
			bodies, placed := putEveryKind(h), int64(0)
			for range rounds {
				entries, c := randomBatch(h, rng, bodies)
				node, refused := ident.Node(1+rng.IntN(p.N())), blobtest.Pick(rng, 0, rng.Uint64()&rng.Uint64())
				c.always, c.avoided = rng.IntN(4) == 0, ident.Node(rng.IntN(3*p.N()))
				c.delay = blobtest.Pick(rng, 0, time.Millisecond, 300*time.Millisecond)
				c.refuse = func(node ident.Node, p *shard.Placement) bool {
					return refused>>((uint64(node)*7+p.Read.Offset>>20)%64)&1 == 1
				}
				h.Nodes.Node(node).SetFault(blobtest.Pick(rng, nil, nil, shardtest.Hang(), shardtest.Fail(oerr.Unavailable),
					shardtest.Delay(250*time.Millisecond)))
				e := entries[0]
				if len(entries) == 1 {
					c.expectComplete(h.Open(e.Key).WriteRange(t.Context(), blobtest.To(c), e.Offset, e.Length))
				} else {
					c.expectComplete(h.WriteBatch(c, entries))
				}
				placed += c.placed.Load()
				h.Nodes.SetFault(nil)
				<-time.After(blobtest.Pick(rng, 0, 3*time.Second, 2*time.Minute))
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
		h := blobtest.NewWithPool(t, 1<<30, erasure.Profile{K: 4, M: 1}, 0)
		body := blobtest.RandomBody(1, 32<<20)
		h.PutParts("key", body, 8<<20)
		node := h.Source.View().Drives[h.Ref(h.Blob("key"), 1).Drive].Node
		delayReads(h, time.Millisecond)
		for name, fault := range map[string]func(*rdmaClient){
			"avoided":  func(c *rdmaClient) { c.avoided = node },
			"refusing": func(c *rdmaClient) { c.refuse = func(n ident.Node, _ *shard.Placement) bool { return n == node } },
			"dead":     func(*rdmaClient) { h.Dead.Store(node, true) },
		} {
			c := newRDMAClient(h, body)
			c.delay = time.Millisecond
			fault(c)
			took := blobtest.SimulatedTime(func() { c.get("key", 0) })
			placed, sent := int(c.placed.Load()), int(c.unstaged.Load())
			if took > 4*time.Millisecond || sent == 0 || placed+sent != len(body) || (name != "dead" && sent > len(body)/4) {
				t.Errorf("a node is %s: %d bytes placed and %d by DMA in %v", name, placed, sent, took)
			}
			h.Dead.Clear()
		}
	})
}

func TestLargeEntriesOfABatchArePlacedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		entries, bodies := h.PutMany(12, 1<<20, 100)
		delayReads(h, time.Second)
		c := newRDMAClient(h, bodies)
		took := blobtest.SimulatedTime(func() { c.expectComplete(h.WriteBatch(c, entries)) })
		if c.placed.Load() != 6<<20 || took != time.Second {
			t.Errorf("%d bytes were placed in %v, expected 6 MiB in one round", c.placed.Load(), took)
		}
	})
}

func TestAShardThatFailsItsPlacementGetsARepairRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := blobtest.New(t, blobtest.TwoPlusTwo, 0), blobtest.RandomBody(1, 2<<20)
		h.Put("key", body)
		b := h.Blob("key")
		h.Mem(b, 1).Corrupt(h.Ref(b, 1), 300_000)
		expectPlaced(h, len(body)/2, "key", 0, body)
		h.Eventually("a repair row", func() bool { return h.RepairRows() == 1 })
	})
}

func TestALatePlacementIsHedgedOnlyIfItsDriveIsAtFault(t *testing.T) {
	for i, fault := range []shardtest.Fault{shardtest.Hang(), shardtest.Delay(900 * time.Millisecond)} {
		blobtest.InBubble(t, fmt.Sprint(i), func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
			body := blobtest.RandomBody(1, 10<<20)
			h.Put("key", body)
			asked, c := delayReads(h, time.Millisecond), newRDMAClient(h, body)
			c.delay = 900 * time.Millisecond
			if c.get("key", 0) != len(body) || c.stops.Load() > 0 || int(asked.Load()) > len(body)+16*shard.BlockSize {
				t.Errorf("behind a slow port: %d bytes read, %d placed, %d stops", asked.Load(), c.placed.Load(), c.stops.Load())
			}

			h.Mem(h.Blob("key"), 1).SetFault(fault)
			c = newRDMAClient(h, body)
			if took := blobtest.SimulatedTime(func() { c.get("key", 0) }); took > 4*h.Reader.HedgeCold+10*time.Millisecond || c.stops.Load() != 1 {
				t.Errorf("the first read took %v, with %d stops", took, c.stops.Load())
			}
			if took := blobtest.SimulatedTime(func() { expectPlaced(h, 0, "key", 0, body) }); took >= h.Reader.HedgeMin {
				t.Errorf("the next read waited %v for the same drive", took)
			}

			h.Nodes.SetFault(nil)
			<-time.After(3 * time.Second)
			expectPlaced(h, len(body), "key", 0, body)
		})
	}
}

func TestADriveThatHangsAfterServingAnotherReadIsHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
		body := blobtest.RandomBody(1, 2<<20)
		h.Put("key", body)
		b, c := h.Blob("key"), newRDMAClient(h, body)
		h.Mem(b, 1).SetFault(shardtest.Hang())
		time.AfterFunc(time.Millisecond, func() { h.Drives.Health(h.Ref(b, 1).Drive).RecordRead(time.Now(), time.Now()) })
		took := blobtest.SimulatedTime(func() { c.get("key", 0) })
		if c.stops.Load() != 1 {
			t.Errorf("the read took %v, with %d stops", took, c.stops.Load())
		}
	})
}

func TestSmallPlacementsKeepAsManyBytesInFlightAsLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 8, M: 1}, 0)
		entries, bodies := h.PutMany(16, 1<<20)
		delayReads(h, time.Second)
		c := newRDMAClient(h, bodies)
		took := blobtest.SimulatedTime(func() { c.expectComplete(h.WriteBatch(c, entries)) })
		if int(c.placed.Load()) != len(bodies) || took != time.Second {
			t.Errorf("%d bytes were placed in %v, expected all in one round", c.placed.Load(), took)
		}
	})
}

func TestALostHedgeStopsOnlyTheSlowDrivesNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
		body := blobtest.RandomBody(1, 8<<20)
		h.Put("key", body)
		h.Mem(h.Blob("key"), 1).SetFault(shardtest.Hang())
		c := newRDMAClient(h, body)
		c.delay = time.Second // the other node's placement outlasts the hedge
		placed := c.get("key", 0)
		if hedged := int(c.detours[shard.DetourHedged].Load()); placed != len(body)/2 || hedged != placed {
			t.Errorf("%d bytes were placed and %d hedged, expected half each", placed, hedged)
		}
	})
}

func TestBytesThatAreNotPlacedAreCountedUnderTheirCause(t *testing.T) {
	for why, cause := range map[shard.Detour]func(*rdmaClient, ident.Node){
		shard.DetourHot:      func(c *rdmaClient, _ ident.Node) { newRDMAClient(c.h, c.want).get("key", 0) },
		shard.DetourDegraded: func(c *rdmaClient, holder ident.Node) { c.h.Dead.Store(holder, true) },
		shard.DetourAvoided:  func(c *rdmaClient, holder ident.Node) { c.avoided = holder },
		shard.DetourFailed: func(c *rdmaClient, _ ident.Node) {
			c.refuse = func(ident.Node, *shard.Placement) bool { return true }
		},
	} {
		blobtest.InBubble(t, why.String(), func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0, cacheOf(32<<20))
			body := blobtest.RandomBody(1, 1<<20)
			h.Put("key", body)
			c := newRDMAClient(h, body)
			cause(c, h.Source.View().Drives[h.Ref(h.Blob("key"), 1).Drive].Node)
			sent := len(body) - c.get("key", 0)
			if counted := int(c.detours[why].Load()); sent == 0 || counted != sent {
				t.Errorf("%d of the gateway's %d bytes were counted", counted, sent)
			}
		})
	}
}
