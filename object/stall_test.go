//go:build unported

package object

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/shard"
)

// TestGoodUploadsGetThroughACrowdOfStalledOnes has uploads that send the beginning of a body and then nothing, at a node with
// the memory that it has by default.
func TestGoodUploadsGetThroughACrowdOfStalledOnes(t *testing.T) {
	const (
		buffers = (192 + 128) << 20 // OBJ_PUT_BUFFER_BYTES and OBJ_GET_BUFFER_BYTES
		patient = 3 * time.Second
	)
	for _, tc := range []struct {
		n      int
		length int64
	}{{24, 50 << 20}, {150, 50 << 20}, {500, 50 << 20}, {500, 400 << 10}} {
		inBubble(t, fmt.Sprintf("%d of %d KiB", tc.n, tc.length>>10), func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.AdmitTimeout = 30 * time.Second })
			h.pool.Close()
			h.pool = shard.NewPool(buffers)
			h.e.d.Pool = h.pool
			h.e.admit.trial, h.e.admit.put = divide(buffers / 2)
			_, end := tricklers(h, tc.n, func(ctx context.Context) *trickle {
				return &trickle{ctx: ctx, burst: 100 << 10, length: tc.length}
			})
			synctest.Wait() // all have stalled
			body := randomBody(1, 5<<20)
			for range 8 {
				var wg sync.WaitGroup
				for _, size := range []int{len(body), len(body), small} {
					wg.Go(func() {
						began := time.Now()
						_, err := h.e.Put(t.Context(), h.request(fmt.Sprint(size), body[:size]))
						if took := time.Since(began); err != nil || took > patient {
							t.Errorf("a good upload of %d bytes took %s beside stalled ones, expected at most %s; %v", size, took, patient, err)
						}
					})
				}
				wg.Wait()
				<-time.After(500 * time.Millisecond)
			}
			bulk, slow := h.e.admit.put.bulk, h.e.admit.put.slow
			l, err := bulk.enter(t.Context(), bulk.size-slow.size, patient)
			if err != nil {
				t.Fatal("stalled uploads hold more than their share while others wait:", err)
			}
			l.release()
			t.Logf("%d stalled uploads were given up", end())
		})
	}
}

func TestForfeitedMemoryGoesToTheFirstAndTheLastInTurn(t *testing.T) {
	for name, tc := range map[string]struct {
		forfeited bool
		want      []int
	}{"forfeited": {true, []int{0, 4, 1, 3, 2}}, "given back": {false, []int{0, 1, 2, 3, 4}}} {
		inBubble(t, name, func(t *testing.T) {
			g := newGate(1)
			l := g.try("", 1)
			var got []int // by whoever holds the gate
			var wg sync.WaitGroup
			for i := range 5 {
				wg.Go(func() {
					l, err := g.enter(t.Context(), 1, time.Minute)
					if err != nil {
						t.Error(err)
						return
					}
					got = append(got, i)
					l.forfeited.Store(tc.forfeited)
					l.release()
				})
				synctest.Wait()
			}
			l.forfeited.Store(tc.forfeited)
			l.release()
			wg.Wait()
			if !slices.Equal(got, tc.want) || g.used.Load() != 0 || g.waiting.Load() != 0 {
				t.Errorf("admitted in the order %v, expected %v; %d bytes taken, %d wait", got, tc.want, g.used.Load(), g.waiting.Load())
			}
		})
	}
}

func TestWhoLeavesTheQueueLetsOthersIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(2)
		defer g.try("", 1).release()
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := g.enter(t.Context(), 2, time.Second); err == nil {
				t.Error("two were admitted where one is free")
			}
		})
		synctest.Wait()
		began := time.Now()
		l, err := g.enter(t.Context(), 1, time.Minute)
		if err != nil || time.Since(began) != time.Second {
			t.Fatalf("%v after %s, expected to be admitted when the one in front had waited for a second", err, time.Since(began))
		}
		l.release()
		wg.Wait()
	})
}
