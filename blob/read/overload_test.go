package read_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/object"
	"objstore/shard/shardtest"
)

const hedgeBurst = 6 // as in blob/read

// hedging returns an 8+4 gateway with a node's default delays, which has seen only quick reads.
// It has the memory for 200 reads at once.
func hedging(t *testing.T) (*blobtest.Harness, []byte) {
	h := blobtest.NewWithPool(t, 256<<20, erasure.Profile{K: 8, M: 4}, 0, func(c *object.Config) {
		c.HedgeMin = 50 * time.Millisecond
		c.HedgeCold = 0
		c.HedgeMax = 0
		c.ReadTimeout = 0
	})
	body := blobtest.RandomBody(1, 112<<10)
	h.Put("key", body)
	delayReads(h, time.Millisecond)
	slowestOf(h, body, 24)
	return h, body
}

// spendHedges empties the budget on shards 1 to 6. It refills by half a hedge each second.
func spendHedges(h *blobtest.Harness, body []byte) {
	h.Drives.Self = 99 // holds no parity, so data shards are read
	h.Nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
		if c.Ref.Index < 1 || c.Ref.Index > hedgeBurst {
			return nil
		}
		return shardtest.Delay(h.Reader.HedgeMin+time.Millisecond, shardtest.OpRead)(ctx, c)
	})
	h.Expect("key", body)
	if n := h.Events.Count(blob.EventHedged); n < hedgeBurst {
		h.T.Fatalf("only %d hedges were spent", n)
	}
	delayReads(h, time.Millisecond)
}

// slowestOf reads with so many clients at once, and returns the simulated time that took.
func slowestOf(h *blobtest.Harness, body []byte, clients int) time.Duration {
	began := time.Now()
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() { h.Verify("key", 0, body) })
	}
	wg.Wait()
	return time.Since(began)
}

func TestOverloadIsNotAmplifiedByHedges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := hedging(t)
		for i, latency := range []time.Duration{400 * time.Millisecond, 1500 * time.Millisecond} {
			delayReads(h, latency)
			slowestOf(h, body, 200)
			if hedges, gets := h.Events.Count(blob.EventHedged), 200*(i+1); hedges == 0 || hedges*20 > gets {
				t.Errorf("with every read taking %s: %d hedges in %d GETs", latency, hedges, gets)
			}
		}
	})
}

func TestOneSlowDriveIsHedgedBeyondTheBudget(t *testing.T) {
	for name, clients := range map[string]int{"one client": 1, "many clients": 10 * hedgeBurst} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h, body := hedging(t)
			h.Mem(h.Blob("key"), 0).SetFault(shardtest.Delay(800*time.Millisecond, shardtest.OpRead))
			for range 2 * hedgeBurst {
				if took := slowestOf(h, body, clients); took > 3*h.Reader.HedgeMin {
					t.Fatalf("a GET waited %s for the slow drive", took)
				}
				<-time.After(2 * time.Second) // the drive is no longer avoided
			}
		})
	}
}

func TestAnEmptyBudgetNeitherFailsAReadNorHidesASlowDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := hedging(t)
		drive := h.Mem(h.Blob("key"), 0)
		spendHedges(h, body)
		drive.SetFault(shardtest.Delay(200*time.Millisecond, shardtest.OpRead))
		slowestOf(h, body, 8)
		drive.SetFault(shardtest.Hang(shardtest.OpRead))
		if took := slowestOf(h, body, 1); took < h.Reader.HedgeMax || took >= 2*h.Reader.HedgeMax {
			t.Errorf("without tokens, a hung drive was hedged after %s", took)
		}
		<-time.After(time.Minute)
		if took := slowestOf(h, body, 1); took >= 2*h.Reader.HedgeMin {
			t.Errorf("with tokens, it was hedged after %s", took)
		}
	})
}

func TestTwoHungDrivesFailNoReadUnderOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := hedging(t)
		spendHedges(h, body)
		for drive := range ident.Drive(12) {
			for range 64 {
				h.Drives.Health(drive+1).RecordLatency(blob.ClassRead, 700*time.Millisecond)
			}
		}
		for _, shard := range []int{0, 8} {
			h.Mem(h.Blob("key"), shard).SetFault(shardtest.Hang(shardtest.OpRead))
		}
		slowestOf(h, body, 10) // more than there will be tokens for
	})
}
