package write_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard/shardtest"
)

func stalledPut(h *blobtest.Harness, length int64, sent int) func(context.Context) {
	return func(ctx context.Context) {
		r := &trickle{ctx: ctx, burst: sent, cut: make(chan struct{})}
		body := object.Body{Reader: r, Length: length, Interrupt: func() { close(r.cut) }}
		if _, err := h.Engine.Put(ctx, &object.PutRequest{Bucket: blobtest.Bucket, Key: "stalled", Body: body}); err == nil {
			h.T.Error("an incomplete upload succeeded")
		}
	}
}

//test:race-soak
func TestOneUsersStalledUploadsDelayNoOtherUser(t *testing.T) {
	body := blobtest.RandomBody(1, 5<<20)
	for name, c := range map[string]struct{ length, sent int }{
		"small uploads":        {400 << 10, 100 << 10},
		"in the first slab":    {blobtest.Large, 300 << 10},
		"after the first slab": {blobtest.Large, 2<<20 + 100<<10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := blobtest.NewWithPool(t, 96<<20, blobtest.TwoPlusTwo, 0)
				discard(h, "stalled")
				defer crowd(t, stalledPut(h, int64(c.length), c.sent))()
				if h.Writer.Slabs.Bulk.Waiting() == 0 && c.length == blobtest.Large {
					t.Fatal("the stalled uploads have not used up their memory")
				}
				for range 2 { // before and after the engine detects the stalls
					roundTrip(h, "other", body, 0)
					roundTrip(h, "other", body[:blobtest.Small], 0)
					<-time.After(7 * time.Second)
				}
			})
		})
	}
}

func TestAUsersStalledUploadsGiveWayToItsHealthyOnes(t *testing.T) {
	for _, sent := range []int{100 << 10, 300 << 10} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			defer crowd(t, stalledPut(h, blobtest.Large, sent))()
			roundTrip(h, "greedy", blobtest.RandomBody(1, 5<<20), 3*time.Second)
		})
	}
}

func TestOnlyAStalledHolderOfMemoryThatOthersWantIsEvicted(t *testing.T) {
	body := blobtest.RandomBody(1, 5<<20)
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
			synctest.Test(t, func(t *testing.T) {
				h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
				bulk, pause := h.Writer.Slabs.Bulk, 8*time.Second
				greedy, _ := bulk.TryAcquire("greedy", bulk.Capacity()/2)
				defer greedy.Release()
				s := &uploader{burst: 3 << 20, step: 2 << 20, pause: pause}
				if c.slow {
					s.step, s.pause = 100<<10, 4*time.Second
				} else if c.drives {
					s.burst = len(body)
					h.Nodes.SetFault(shardtest.Delay(pause, shardtest.OpAppend))
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.waiter != "" {
					time.AfterFunc(time.Second, func() { _, _ = bulk.Acquire(ctx, c.waiter, bulk.Largest()) })
				}
				req := s.send(h.Request("key", body))
				if !c.evicted {
					req.Body.Interrupt = func() { t.Error("the upload was interrupted") }
				}
				_, err := h.Engine.Put(object.WithCaller(ctx, "holder"), req)
				if c.evicted {
					h.ExpectError(oerr.Busy, err)
					h.ExpectNoKey("key")
				} else {
					h.Must(err)
					h.Expect("key", body)
				}
				cancel()
				synctest.Wait()
			})
		})
	}
}
