//go:build unported

package object

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/shard/shardtest"
)

// trickle is a body of a slow client: so many bytes at once, then one byte for each tick until it hangs up.
type trickle struct {
	ctx     context.Context
	length  int64 // that was promised; 0 is large
	burst   int
	delay   time.Duration // before the burst's second half
	tick    time.Duration // 0 sends nothing more
	halved  bool
	started atomic.Bool
	cut     chan struct{} // closed when the upload is given up; nil where it cannot be told
}

func (r *trickle) wait(d time.Duration) error {
	var c <-chan time.Time
	if d > 0 {
		c = time.After(d)
	}
	select {
	case <-r.ctx.Done():
		return errHungUp
	case <-r.cut:
		return errors.New("the connection was cut")
	case <-c:
		return nil
	}
}

func (r *trickle) Read(p []byte) (int, error) {
	r.started.Store(true)
	if r.burst > 0 {
		if r.delay > 0 && !r.halved {
			r.halved = true
			r.burst--
			p[0] = 0
			return 1, nil
		}
		if r.delay > 0 {
			if err := r.wait(r.delay); err != nil {
				return 0, err
			}
			r.delay = 0
		}
		n := min(len(p), r.burst)
		clear(p[:n])
		r.burst -= n
		return n, nil
	}
	if err := r.wait(r.tick); err != nil {
		return 0, err
	}
	p[0] = 0
	return 1, nil
}

// tricklers runs n slow uploads; end makes them hang up and returns how many ended with Busy.
func tricklers(h *harness, n int, begin func(context.Context) *trickle) (readers []*trickle, end func() int) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var wg sync.WaitGroup
	var busy atomic.Int32
	for range n {
		r := begin(ctx)
		r.cut = make(chan struct{})
		readers = append(readers, r)
		wg.Go(func() {
			_, err := h.e.Put(h.t.Context(), &PutRequest{Bucket: testBucket, Key: "slow", Body: Body{Reader: r, Length: cmp.Or(r.length, large), Interrupt: func() { close(r.cut) }}})
			switch {
			case oerr.Is(err, oerr.Busy):
				busy.Add(1)
			case !errors.Is(err, errHungUp):
				h.t.Errorf("an upload that never ended: %v", err)
			}
		})
	}
	return readers, func() int { cancel(); wg.Wait(); return int(busy.Load()) }
}

func (h *harness) putBoth() {
	h.t.Helper()
	body := randomBody(1, 3*slab22)
	h.put("large", body)
	h.put("small", body[:small])
	h.expect("large", body)
	h.expect("small", body[:small])
}

func TestUploadsThatSendNothingHoldNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		readers, end := tricklers(h, 64, func(ctx context.Context) *trickle { return &trickle{ctx: ctx, burst: 1} })
		h.eventually("all uploads have begun", func() bool {
			for _, r := range readers {
				if !r.started.Load() {
					return false
				}
			}
			return true
		})
		h.putBoth()
		h.eventually("no buffer is in use beside 64 open uploads", func() bool { return h.pool.InUse() == 0 })
		end()
	})
}

func TestUploadsThatTrickleHoldAShareAndNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.HeadTime = 20 * time.Millisecond })
		limit := h.e.admit.put.slow.size
		_, end := tricklers(h, 40, func(ctx context.Context) *trickle {
			return &trickle{ctx: ctx, burst: headBytes, delay: 50 * time.Millisecond, tick: 10 * time.Millisecond}
		})
		h.eventually("the slow uploads hold their share", func() bool { return h.pool.InUse() > limit-slab22 && h.e.admit.put.slow.waiting.Load() > 0 })
		h.putBoth()
		if use := h.pool.InUse(); use > limit {
			t.Errorf("%d bytes in use by slow uploads, expected at most %d", use, limit)
		}
		end()
	})
}

func TestSmallBodiesDoNotQueueBehindLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.SlabTime = time.Hour })
		bulk := h.e.admit.put.bulk
		_, end := tricklers(h, int(bulk.size/slab22)+4, func(ctx context.Context) *trickle {
			return &trickle{ctx: ctx, burst: trialBytes, tick: 10 * time.Millisecond}
		})
		h.eventually("large uploads fill the memory and wait for more", func() bool { return bulk.waiting.Load() > 0 })
		body := randomBody(1, small)
		h.put("small", body)
		if bulk.waiting.Load() == 0 {
			t.Error("the small put ended when no large one waited any more")
		}
		end()
	})
}

func TestUploadsThatBeginToTrickleMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.SlabTime = 100 * time.Millisecond })
		bulk := h.e.admit.put.bulk
		n := int(bulk.size / slab22)
		_, end := tricklers(h, n, func(ctx context.Context) *trickle {
			return &trickle{ctx: ctx, burst: headBytes, tick: 10 * time.Millisecond}
		})
		h.eventually("large uploads fill the memory", func() bool { return h.pool.InUse() >= int64(n)*slab22 })
		h.putBoth()
		if busy := end(); busy == 0 || busy > n-int(h.e.admit.put.slow.size/slab22) {
			t.Errorf("%d of %d slow uploads were given up, expected some and not those in the slow ones' share", busy, n)
		}
	})
}

func TestAStreamedPutGoesOnWithOneSlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		bulk := h.e.admit.put.bulk
		hold, err := bulk.enter(t.Context(), bulk.size-slab22, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer hold.release()
		body := randomBody(1, 5*slab22+12345)
		h.put("key", body)
		h.expect("key", body)
	})
}

func TestAnUploadHoldsNoBufferBetweenItsSlabs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		_, end := tricklers(h, 1, func(ctx context.Context) *trickle { return &trickle{ctx: ctx, burst: 2<<20 + 100} })
		h.eventually("the first slab was taken", func() bool { return h.nodes.Writers() == 4 })
		h.eventually("no buffer is in use", func() bool { return h.pool.InUse() == 0 })
		bulk := h.e.admit.put.bulk
		if l := bulk.try("", bulk.size-slab22); l == nil {
			t.Error("an upload between its slabs holds the memory of more than one")
		} else {
			l.release()
		}
		end()
	})
}

func TestAnUploadKnownToBeSlowHasOneSlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.HeadTime = time.Millisecond })
		var most atomic.Int64
		h.nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpAppend {
				<-time.After(20 * time.Millisecond) // long enough to fill another slab
				most.Store(max(most.Load(), h.pool.InUse()))
			}
			return nil
		})
		const size = 8 * slab22
		r := &trickle{ctx: t.Context(), burst: size, delay: 50 * time.Millisecond}
		if _, err := h.e.Put(t.Context(), &PutRequest{Bucket: testBucket, Key: "slow", Body: Body{Reader: io.LimitReader(r, size), Length: size}}); err != nil {
			t.Fatal(err)
		}
		if n := most.Load(); n > slab22 {
			t.Errorf("a slow upload held %d bytes, expected at most one slab of %d", n, slab22)
		}
	})
}

func TestAnUploadThatTurnsSlowGivesBackWhatItHadBesides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.SlabTime = 50 * time.Millisecond })
		held := make(chan struct{})
		h.nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpAppend {
				select {
				case <-held:
				case <-ctx.Done():
				}
			}
			return nil
		})
		bulk := h.e.admit.put.bulk
		free := func(n int64) bool {
			l := bulk.try("", n)
			l.drop()
			return l != nil
		}
		_, end := tricklers(h, 1, func(ctx context.Context) *trickle {
			return &trickle{ctx: ctx, burst: 2<<20 + 64<<10, tick: 5 * time.Millisecond}
		})
		h.eventually("a second slab is being filled", func() bool { return !free(bulk.size-2*slab22+1) && free(bulk.size-2*slab22) })
		close(held) // the first slab goes back
		l, err := bulk.enter(t.Context(), bulk.size-slab22, 10*time.Second)
		if err != nil {
			t.Error("an upload that came to a crawl in its second slab keeps the memory of two:", err)
		}
		l.drop()
		end()
	})
}

func TestAShortBodyIsRefusedWhereverItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		for _, n := range []int64{0, 1, headBytes - 1, headBytes, headBytes + 1, 2 << 20, 2<<20 + headBytes, large - 1} {
			_, err := h.e.Put(t.Context(), &PutRequest{Bucket: testBucket, Key: "short", Body: Body{Reader: io.LimitReader(zeros{}, n), Length: large}})
			if !oerr.Is(err, oerr.InvalidArgument) || !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("a body of %d bytes instead of %d: %v, expected %s", n, large, err, oerr.InvalidArgument)
			}
		}
		h.expectNoKey("short")
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }
