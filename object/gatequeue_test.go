//go:build unported

package object

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/fair"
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

func TestOneUsersStalledRequestsDelayNoOtherUser(t *testing.T) {
	body := randomBody(1, 5<<20)
	for name, stall := range map[string]func(*harness) func(context.Context){
		"small uploads":        func(h *harness) func(context.Context) { return h.stalledPut(400<<10, 100<<10) },
		"in the first slab":    func(h *harness) func(context.Context) { return h.stalledPut(large, 1<<20) },
		"after the first slab": func(h *harness) func(context.Context) { return h.stalledPut(large, 3<<20) },
		"downloads": func(h *harness) func(context.Context) {
			h.e.admit.read = newSplitGate(8 << 20)
			h.put("key", body)
			o := h.open("key")
			return func(ctx context.Context) {
				_ = o.WriteRange(ctx, &slowClient{ctx: ctx, cut: make(chan struct{})}, 0, o.Size)
			}
		},
	} {
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.CacheBytes = 0 })
			defer crowd(t, stall(h))()
			if !h.e.admit.put.wanted() && !h.e.admit.read.wanted() {
				t.Fatal("the stalled requests have not used up their memory")
			}
			for range 2 { // before and after the engine detects the stalls
				h.roundTrip("other", body, 0)
				h.roundTrip("other", body[:small], 0)
				<-time.After(7 * time.Second)
			}
		})
	}
}

func TestOneHostLeavesItsUsersOtherHostsRoomInsideTheUsersShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSharedGate(64, buffersHeldPerFree)
		from := func(user, host string) context.Context {
			return &fair.Context{Context: t.Context(), Caller: user, Host: host}
		}
		var leases []*lease
		// fill takes all that a host may have, and leaves one of its requests waiting.
		fill := func(user, host string) (n int) {
			for ctx := from(user, host); ; n++ {
				l := g.try(callerOf(ctx), 1)
				if l == nil {
					go func() {
						if l, err := g.enter(ctx, 1, time.Hour); err == nil {
							l.release()
						}
					}()
					synctest.Wait()
					return n
				}
				leases = append(leases, l)
			}
		}
		got := []int{fill("job", "10.0.0.1"), fill("job", "10.0.0.2"), fill("job", "10.0.0.3"), fill("other", "")}
		if want := []int{48, 8, 0, 7}; !slices.Equal(got, want) {
			t.Errorf("three hosts of one user and another user got %v, expected %v", got, want)
		}
		for _, l := range leases {
			l.release()
		}
		if synctest.Wait(); g.waiting.Load() != 0 || len(g.mu.held)+len(g.mu.heldBy) != 0 {
			t.Errorf("at the end %d wait, and %v are held", g.waiting.Load(), g.mu.heldBy)
		}
	})
}

func TestAUsersStalledUploadsGiveWayToItsHealthyOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		defer crowd(t, h.stalledPut(large, 100<<10))()
		h.roundTrip("greedy", randomBody(1, 5<<20), 3*time.Second)
	})
}

// besiege leaves no room for slow clients, and lets a user hold its share and wait for more.
func besiege(t *testing.T, g *splitGate) {
	t.Cleanup(g.slow.try("", g.slow.size).release)
	t.Cleanup(crowd(t, func(ctx context.Context) {
		if l, err := g.bulk.enter(ctx, g.bulk.size/16, time.Hour); err == nil {
			<-ctx.Done()
			l.release()
		}
	}))
}

func TestAGreedyUsersWaitersEvictNoOtherUsersSlowClient(t *testing.T) {
	body := randomBody(1, 5<<20)
	inBubble(t, "upload", func(t *testing.T) {
		h, resume := newHarness(t, erasure.Profile{K: 2, M: 2}, 0), make(pausedBody)
		besiege(t, h.e.admit.put)
		time.AfterFunc(2*h.e.cfg.SlabTime, func() { close(resume) })
		req := h.request("key", body)
		req.Body.Reader = io.MultiReader(bytes.NewReader(body[:1<<20]), resume, bytes.NewReader(body[1<<20:]))
		req.Body.Interrupt = func() { t.Error("the upload was interrupted") }
		if _, err := h.e.Put(WithCaller(t.Context(), "other"), req); err != nil {
			t.Error(err)
		}
	})
	inBubble(t, "download", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		h.put("key", body)
		besiege(t, h.e.admit.read)
		pause := sync.OnceFunc(func() { <-time.After(4 * h.e.cfg.WindowTime) })
		client := writerFunc(func(p []byte) (int, error) { pause(); return len(p), nil })
		if err := h.open("key").WriteRange(WithCaller(t.Context(), "other"), client, 0, 5<<20); err != nil {
			t.Error(err)
		}
	})
}

func TestACachedWindowCountsOnlyTowardsItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.CacheBytes = 8 << 20 })
		h.put("key", randomBody(1, 2<<20))
		held := h.e.admit.read.bulk.mu.held
		for _, user := range []string{"cold", "warm", "cached"} {
			err := h.open("key").WriteRange(WithCaller(t.Context(), user), writerFunc(func(p []byte) (int, error) {
				if synctest.Wait(); len(held) != 1 || held[user] == 0 {
					t.Errorf("while %s reads, the shares are %v", user, held)
				}
				return len(p), nil
			}), 0, 2<<20)
			if synctest.Wait(); err != nil || len(held) > 0 {
				t.Errorf("after %s has read, the shares are %v: %v", user, held, err)
			}
		}
		if h.e.CacheStats().HitBytes == 0 {
			t.Error("no read used the cache")
		}
	})
}
