package object

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/oerr"
	"objstore/shard/shardtest"
)

func (h *harness) stalledPut(length int64, sent int) func(context.Context) {
	return func(ctx context.Context) {
		r := &trickle{ctx: ctx, burst: sent, cut: make(chan struct{})}
		body := Body{Reader: r, Length: length, Interrupt: func() { close(r.cut) }}
		if _, err := h.e.Put(ctx, &PutRequest{Bucket: testBucket, Key: "stalled", Body: body}); err == nil {
			h.t.Error("an incomplete upload succeeded")
		}
	}
}

//test:race-soak
func TestOneUsersStalledUploadsDelayNoOtherUser(t *testing.T) {
	body := randomBody(1, 5<<20)
	for name, c := range map[string]struct{ length, sent int }{
		"small uploads":        {400 << 10, 100 << 10},
		"in the first slab":    {large, 300 << 10},
		"after the first slab": {large, 2<<20 + 100<<10},
	} {
		t.Run(name, func(t *testing.T) {
			bothLevels(t, func(t *testing.T, level uint32) {
				h := newHarnessWithPool(t, 96<<20, twoPlusTwo, 0).atLevel(level)
				h.discard("stalled")
				defer crowd(t, h.stalledPut(int64(c.length), c.sent))()
				if h.e.writer.Slabs.Bulk.Waiting() == 0 && c.length == large {
					t.Fatal("the stalled uploads have not used up their memory")
				}
				for range 2 { // before and after the engine detects the stalls
					h.roundTrip("other", body, 0)
					h.roundTrip("other", body[:small], 0)
					<-time.After(7 * time.Second)
				}
			})
		})
	}
}

func TestAUsersStalledUploadsGiveWayToItsHealthyOnes(t *testing.T) {
	for _, sent := range []int{100 << 10, 300 << 10} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, twoPlusTwo, 0)
			defer crowd(t, h.stalledPut(large, sent))()
			h.roundTrip("greedy", randomBody(1, 5<<20), 3*time.Second)
		})
	}
}

func TestOnlyAStalledHolderOfMemoryThatOthersWantIsEvicted(t *testing.T) {
	body := randomBody(1, 5<<20)
	for name, c := range map[string]struct {
		waiter       string // "" is none
		slow, drives bool   // instead of a stall: a steady slow client, or drives that pause
		evicted      bool
	}{
		"stalled, and its user waits":      {waiter: "holder", evicted: true},
		"stalled, and another user waits":  {waiter: "modest", evicted: true},
		"stalled, and a greedy user waits": {waiter: "greedy"},
		"stalled, and nobody waits":        {},
		"slow, and another user waits":     {waiter: "modest", slow: true},
		"held up by its drives":            {waiter: "modest", drives: true},
	} {
		t.Run(name, func(t *testing.T) {
			bothLevels(t, func(t *testing.T, level uint32) {
				h := newHarness(t, twoPlusTwo, 0).atLevel(level)
				bulk, pause := h.e.writer.Slabs.Bulk, 8*time.Second
				greedy, _ := bulk.TryAcquire("greedy", bulk.Capacity()/2)
				defer greedy.Release()
				s := &uploader{burst: 3 << 20, step: 2 << 20, pause: pause}
				if c.slow {
					s.step, s.pause = 100<<10, 4*time.Second
				} else if c.drives {
					s.burst = len(body)
					h.nodes.SetFault(shardtest.Delay(pause, shardtest.OpAppend))
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.waiter != "" {
					time.AfterFunc(time.Second, func() { _, _ = bulk.Acquire(ctx, c.waiter, bulk.Largest()) })
				}
				req := s.send(h.request("key", body))
				if !c.evicted {
					req.Body.Interrupt = func() { t.Error("the upload was interrupted") }
				}
				_, err := h.e.Put(WithCaller(ctx, "holder"), req)
				if c.evicted {
					h.refuses(oerr.Busy, err)
					h.expectNoKey("key")
				} else {
					h.must(err)
					h.expect("key", body)
				}
				cancel()
				synctest.Wait()
			})
		})
	}
}
