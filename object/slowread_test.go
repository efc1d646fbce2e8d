//go:build unported

package object

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/shard/shardtest"
)

// slowClient takes a body at so many bytes per second, until it hangs up or is given up.
type slowClient struct {
	ctx   context.Context
	rate  int // bytes per second; 0 is none
	cut   chan struct{}
	once  sync.Once
	began atomic.Bool
}

func (c *slowClient) Interrupt() { c.once.Do(func() { close(c.cut) }) }

func (c *slowClient) Write(p []byte) (int, error) {
	c.began.Store(true)
	var taken <-chan time.Time
	if c.rate > 0 {
		taken = time.After(time.Duration(len(p)) * time.Second / time.Duration(c.rate))
	}
	select {
	case <-c.ctx.Done():
		return 0, errHungUp
	case <-c.cut:
		return 0, errors.New("the connection was cut")
	case <-taken:
		return len(p), nil
	}
}

// slowClients begins n GETs of an object by clients of this rate; end makes them hang up and returns how many ended with
// Busy by then.
func slowClients(h *harness, n, rate int, key string, size int64) (clients []*slowClient, end func() int) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var wg sync.WaitGroup
	var busy atomic.Int32
	for range n {
		c := &slowClient{ctx: ctx, rate: rate, cut: make(chan struct{})}
		clients = append(clients, c)
		o := h.open(key)
		wg.Go(func() {
			switch err := o.WriteRange(ctx, c, 0, size); {
			case oerr.Is(err, oerr.Busy):
				busy.Add(1)
			case err == nil || ctx.Err() == nil:
				h.t.Errorf("a GET whose client takes almost nothing: %v", err)
			}
		})
	}
	return clients, func() int { cancel(); wg.Wait(); return int(busy.Load()) }
}

func TestSlowReadersLeaveMemoryToOthers(t *testing.T) {
	for _, tc := range []struct {
		p    erasure.Profile
		n    int
		most int // that may be given up: which of a crowd are is a matter of their order, all of them never
	}{{erasure.Profile{K: 2, M: 2}, 12, 0}, {erasure.Profile{K: 8, M: 4}, 12, 0}, {erasure.Profile{K: 2, M: 2}, 60, 59}, {erasure.Profile{K: 8, M: 4}, 60, 59}} {
		inBubble(t, fmt.Sprintf("%s %d", tc.p, tc.n), func(t *testing.T) {
			h := newHarness(t, tc.p, 0, func(c *Config) { c.WindowTime = time.Second })
			h.e.admit.read = newSplitGate(16 << 20) // seven windows of 2+2, one of 8+4
			const size = 24 << 20
			body := randomBody(1, size)
			h.put("large", body)
			h.put("small", body[:small])
			const rate = 4 << 10 // the least that the S3 edge allows
			clients, end := slowClients(h, tc.n, rate, "large", size)
			h.eventually("as many slow GETs as there is room for have begun", func() bool {
				n := 0
				for _, c := range clients {
					if c.began.Load() {
						n++
					}
				}
				return n >= 12
			})
			began := time.Now()
			h.expect("small", body[:small])
			h.expect("large", body)
			t.Logf("served beside %d slow readers within %s", tc.n, time.Since(began).Round(time.Millisecond))
			if busy := end(); busy > tc.most {
				t.Errorf("%d of %d slow readers were given up, expected at most %d", busy, tc.n, tc.most)
			}
		})
	}
}

func TestASlowReaderGetsSmallWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.WindowTime = 400 * time.Millisecond })
		body := randomBody(1, 9<<20)
		h.put("key", body)
		src, err := h.e.newSource(t.Context(), testBucket, "key", h.open("key").ID, h.blob("key"))
		if err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		var r *reading
		w := writerFunc(func(b []byte) (int, error) {
			first := got.Len() < 2<<20
			got.Write(b)
			if r.isSlow() {
				if use := h.pool.InUse(); !first && use > 544<<10 {
					t.Errorf("%d bytes of memory are held for a client known to be slow, expected one small window's", use)
				}
				return len(b), nil
			}
			h.eventually("the client counts as slow, and nothing is read ahead for it", func() bool {
				r.mu.Lock()
				defer r.mu.Unlock()
				return r.mu.slow && len(r.ahead) == 0
			})
			return len(b), nil
		})
		r = h.e.newReading(w)
		const n = 5 << 20
		if err := r.blob(t.Context(), src, 0, n); err != nil || !bytes.Equal(got.Bytes(), body[:n]) {
			t.Fatalf("%d bytes, %v", got.Len(), err)
		}
	})
}

func TestNothingIsReadAheadWhileAnotherReadWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		body := randomBody(1, 9<<20)
		h.put("key", body)
		src, err := h.e.newSource(t.Context(), testBucket, "key", h.open("key").ID, h.blob("key"))
		if err != nil {
			t.Fatal(err)
		}
		bulk := h.e.admit.read.bulk
		ctx, cancel := context.WithCancel(t.Context())
		gone := make(chan struct{})
		var r *reading
		windows, ahead := 0, 0
		r = h.e.newReading(writerFunc(func(b []byte) (int, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if windows++; len(r.ahead) > 0 {
				ahead++
			}
			return len(b), nil
		}))
		go func() {
			defer close(gone)
			hold, err := bulk.enter(ctx, bulk.size, time.Minute)
			if err == nil {
				<-ctx.Done()
				hold.release()
			}
		}()
		h.eventually("all memory is held", func() bool { l := bulk.try("", 1); l.drop(); return l == nil })
		go func() {
			if l, err := bulk.enter(ctx, 1, time.Minute); err == nil {
				l.release()
			}
		}()
		h.eventually("another read waits", func() bool { return bulk.waiting.Load() > 0 })
		if err := r.blob(t.Context(), src, 0, int64(len(body))); err != nil {
			t.Fatal(err)
		}
		cancel()
		<-gone
		if ahead > 0 || windows < 9 {
			t.Errorf("%d of %d windows were read ahead, expected none and small windows", ahead, windows)
		}
		h.eventually("the waiter has gone", func() bool { return bulk.waiting.Load() == 0 })
		windows, ahead = 0, 0
		if err := r.blob(t.Context(), src, 0, int64(len(body))); err != nil || ahead == 0 {
			t.Errorf("%d of %d windows were read ahead where memory is free: %v", ahead, windows, err)
		}
	})
}

// drop releases a lease that may be nil.
func (l *lease) drop() {
	if l != nil {
		l.release()
	}
}

func TestWindowsOfEverySizeCoverABody(t *testing.T) {
	for _, k := range []uint8{1, 2, 3, 4, 5, 8, 12} {
		for _, size := range []int64{1, 100 << 10, 3<<20 + 5, 8 << 20, 40<<20 + 123} {
			g, err := erasure.NewGeometry(erasure.Profile{K: k, M: 2}, size)
			if err != nil {
				t.Fatal(err)
			}
			src, last := &source{g: g}, int64(0)
			for level := wideLevel; level <= halvings(g)+1; level++ {
				var count, most int64
				for off := size / 3; off < size; {
					w := windowAt(g, off, size, level)
					if w.off != off || w.n <= 0 || off+w.n > size {
						t.Fatalf("k %d, body %d, level %d: window %+v at %d", k, size, level, w, off)
					}
					f := (&Engine{}).newFetch(src, w)
					off, count, most = off+w.n, count+1, max(most, f.weight())
				}
				if level <= halvings(g) && count < last {
					t.Errorf("k %d, body %d: %d windows at level %d, %d before", k, size, count, level, last)
				}
				if last = count; level >= halvings(g) && most > max(1<<20, 2*poolClass(int(k)*64<<10)) {
					t.Errorf("k %d, body %d: the least window takes %d bytes", k, size, most)
				}
			}
		}
	}
}

func TestReadsGoOnWithTheLeastMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 2, M: 2}, {K: 8, M: 4}} {
			h := newHarness(t, p, 0)
			read := h.e.admit.read
			hold := read.bulk.try("", read.bulk.size)
			for _, size := range []int{oneSlab, 3 << 20, 9<<20 + 12345} {
				body := randomBody(1, size)
				h.put("key", body)
				h.expect("key", body)
			}
			hold.release()
		}
	})
}

// TestASlowClientKeepsNoMemoryForRebuilding looks at the memory for rebuilding while the client is written to.
func TestASlowClientKeepsNoMemoryForRebuilding(t *testing.T) {
	hedge := func(c *Config) {
		c.HedgeMin, c.HedgeCold, c.HedgeMax = time.Millisecond, time.Millisecond, time.Millisecond
	}
	for _, tc := range []struct {
		name  string
		p     erasure.Profile
		apply func(h *harness)
		tune  func(*Config)
	}{
		{"a data shard is rebuilt", erasure.Profile{K: 2, M: 2}, func(h *harness) { h.mem(h.blob("key"), 0).SetDown(true) }, func(*Config) {}},
		{"a late data shard is rebuilt", erasure.Profile{K: 2, M: 2}, func(h *harness) {
			h.mem(h.blob("key"), 0).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
		{"a late data shard came first", erasure.Profile{K: 2, M: 2}, func(h *harness) {
			b := h.blob("key")
			h.mem(b, 0).SetFault(shardtest.Delay(100*time.Millisecond, shardtest.OpRead))
			h.mem(b, 2).SetFault(shardtest.Hang(shardtest.OpRead))
			h.mem(b, 3).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
		{"the first copy is bad", erasure.Profile{K: 1, M: 2}, func(h *harness) { h.mem(h.blob("key"), 0).SetDown(true) }, func(*Config) {}},
		{"the first copy is late", erasure.Profile{K: 1, M: 2}, func(h *harness) {
			h.mem(h.blob("key"), 0).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
	} {
		inBubble(t, tc.name, func(t *testing.T) {
			h := newHarness(t, tc.p, 0, tc.tune)
			body := randomBody(1, 300<<10)
			h.put("key", body)
			o := h.open("key")
			tc.apply(h)
			gate := h.e.admit.rebuild
			var got bytes.Buffer
			w := writerFunc(func(p []byte) (int, error) {
				h.eventually("the memory for rebuilding is free while the client is written to", func() bool {
					l := gate.try("", gate.size)
					l.drop()
					return l != nil
				})
				return got.Write(p)
			})
			if err := o.WriteRange(t.Context(), w, 0, int64(len(body))); err != nil || !bytes.Equal(got.Bytes(), body) {
				t.Fatalf("%d bytes, %v", got.Len(), err)
			}
		})
	}
}

func TestASlowClientIsGivenUpOnlyWhenOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.WindowTime = 50 * time.Millisecond })
		body := randomBody(1, 3*slab22)
		h.put("key", body)
		read := h.e.admit.read
		share := read.slow.try("", read.slow.size) // other slow clients have all of their share
		defer share.release()
		clients, end := slowClients(h, 1, 0, "key", int64(len(body)))
		h.eventually("the client is written to", clients[0].began.Load)
		select {
		case <-clients[0].cut:
			t.Fatal("a slow client was given up while nobody waited")
		case <-time.After(300 * time.Millisecond): // many times the window's: the passing of time is what is tested
		}
		ctx, cancel := context.WithCancel(t.Context())
		waiter := make(chan error, 1)
		go func() {
			l, err := read.bulk.enter(ctx, read.bulk.size, time.Minute)
			l.drop()
			waiter <- err
		}()
		if err := <-waiter; err != nil {
			t.Error(err)
		}
		cancel()
		if end() != 1 {
			t.Error("the slow client was not told Busy")
		}
	})
}
