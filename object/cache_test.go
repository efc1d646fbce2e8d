package object

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/blob"
	"objstore/shard"
	"objstore/shard/shardtest"
)

const cacheExpiry = 90 * time.Second // after which nothing unused is left

func cacheOf(size int64) func(*Config) { return func(c *Config) { c.CacheBytes = size } }

// delayReads makes every shard read take d, and returns the bytes asked for.
func (h *harness) delayReads(d time.Duration) *atomic.Int64 {
	var asked atomic.Int64
	h.nodes.SetFault(shardtest.All(func(_ context.Context, c shardtest.Call) error {
		if c.Op == shardtest.OpRead {
			asked.Add(int64(c.Length))
		}
		return nil
	}, shardtest.Delay(d, shardtest.OpRead)))
	return &asked
}

// verifier is a client that compares what it gets with what it expects.
type verifier struct{ want []byte }

func (v *verifier) Write(p []byte) (int, error) {
	var ok bool
	if v.want, ok = bytes.CutPrefix(v.want, p); !ok {
		return 0, errors.New("wrong bytes")
	}
	return len(p), nil
}

// verify reads a range, and may be called from any goroutine.
func (h *harness) verify(key string, off int, want []byte) {
	v := &verifier{want}
	if err := h.open(key).WriteRange(h.t.Context(), v, int64(off), int64(len(want))); err != nil || len(v.want) > 0 {
		h.t.Errorf("read of %d bytes at %d of %s: %d are missing, %v", len(want), off, key, len(v.want), err)
	}
}

func TestReadersOfOneObjectShareItsFetches(t *testing.T) {
	for _, c := range []struct {
		name        string
		cache, want int64
		size        int
		apart       time.Duration
	}{
		{"at once", 32 << 20, 1, 4 << 20, 0},
		{"at once, without room to keep anything", 1, 1, 4 << 20, 0},
		{"one after another", 32 << 20, 2, 4 << 20, time.Second},
		{"a small object", 32 << 20, 2, 128 << 10, time.Second},
		{"too far apart", 32 << 20, 32, 128 << 10, cacheExpiry},
		{"turned off", 0, 32, 128 << 10, 0},
	} {
		inBubble(t, c.name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(c.cache))
			body := randomBody(1, c.size)
			h.put("key", body)
			asked := h.delayReads(time.Millisecond)
			var readers sync.WaitGroup
			for range 32 {
				readers.Go(func() { h.verify("key", 0, body) })
				<-time.After(c.apart)
			}
			readers.Wait()
			size := int64(c.size)
			if hits := h.e.CacheStats().HitBytes; asked.Load() != c.want*size || hits != (32-c.want)*size {
				t.Errorf("%d bytes fetched and %d shared, want %d fetches of %d", asked.Load(), hits, c.want, size)
			}
			<-time.After(cacheExpiry)
			if used := h.pool.InUse(); used != 0 {
				t.Errorf("an idle gateway holds %d bytes", used)
			}
		})
	}
}

func TestTheCacheKeepsOnlyHotWindowsAndYieldsItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, limit = 1 << 20, 3 << 20
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(limit))
		body, mem := randomBody(1, size), h.e.reader.Windows
		for i := range 5 {
			h.put(fmt.Sprint(i), body)
		}
		scan := func(want int64) {
			t.Helper()
			for i := range 5 {
				h.verify(fmt.Sprint(i), 0, body)
			}
			if got := h.e.CacheStats().IdleBytes; got != want || h.admitted() != 0 {
				t.Fatalf("%d bytes are cached, want %d; %d are admitted", got, want, h.admitted())
			}
		}
		scan(0)
		scan(limit)

		// Other users take all memory. The cache shrinks only when it has to, and delays nobody.
		var taken []*blob.Buffer
		for {
			b := mem.TryGet(WithCaller(t.Context(), fmt.Sprint(len(taken))), size/2)
			if b == nil {
				break
			}
			taken = append(taken, b)
			if got, want := h.e.CacheStats().IdleBytes, min(limit, mem.Free()/size*size); got != want {
				t.Fatalf("%d bytes are cached while %d are free, want %d", got, mem.Free(), want)
			}
		}
		if h.e.CacheStats().IdleBytes == limit || h.pool.InUse() > mem.Bulk.Capacity()+mem.Small.Capacity() {
			t.Errorf("the cache has kept its memory, and %d bytes are in use", h.pool.InUse())
		}
		for _, b := range taken {
			b.Release()
		}
		scan(limit)
	})
}

func TestACachedWindowCountsOnlyTowardsItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, twoPlusTwo, 0, cacheOf(8<<20))
		h.put("key", randomBody(1, 2<<20))
		for _, user := range []string{"cold", "warm", "cached"} {
			client := writerFunc(func(p []byte) (int, error) {
				synctest.Wait()
				if who, held := h.e.reader.Windows.Bulk.Busiest(); who != user || held != h.admitted() {
					t.Errorf("while %s reads, %q holds %d of %d bytes", user, who, held, h.admitted())
				}
				return len(p), nil
			})
			err := h.open("key").WriteRange(WithCaller(t.Context(), user), client, 0, 2<<20)
			synctest.Wait()
			if err != nil || h.admitted() != 0 {
				t.Errorf("after %s has read, %d bytes are admitted: %v", user, h.admitted(), err)
			}
		}
		if h.e.CacheStats().HitBytes == 0 {
			t.Error("no read used the cache")
		}
	})
}

// brokenAdapter fails a transfer that it cannot stop, and so keeps its buffer.
type brokenAdapter struct {
	fakeDMA
	kept *shard.Buf
}

func (a *brokenAdapter) WriteFrom(buf *shard.Buf, _ [][]byte) error {
	buf.Retain()
	a.kept = buf
	return errHungUp
}

func TestAWindowThatAnAdapterKeepsStaysAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0, cacheOf(8<<20)), randomBody(1, 2<<20)
		h.put("key", body)
		h.expect("key", body) // the next read makes the window hot
		a := &brokenAdapter{}
		if err := h.open("key").WriteRange(t.Context(), a, 0, 2<<20); !errors.Is(err, errHungUp) {
			t.Fatal(err)
		}
		synctest.Wait()
		if h.admitted() != 2<<20 {
			t.Errorf("the adapter has %d bytes, of which %d are admitted", h.pool.InUse(), h.admitted())
		}
		a.kept.Release()
		if h.admitted() != 0 {
			t.Errorf("%d bytes stay admitted", h.admitted())
		}
	})
}

func TestReadersOutliveTheOneWhoseFetchTheyJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(32<<20))
		body := randomBody(1, 256<<10)
		h.put("key", body)
		asked := h.delayReads(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		first := make(chan error, 1)
		go func() { first <- h.open("key").WriteRange(ctx, io.Discard, 0, int64(len(body))) }()
		synctest.Wait()
		slowestOf(h, body, 16)
		if asked.Load() != 2*int64(len(body)) {
			t.Errorf("%d bytes were fetched, want the body twice", asked.Load())
		}
		if err := <-first; err == nil {
			t.Error("the first reader was not cancelled")
		}
	})
}

func TestStalledReadersOfCachedWindowsLeaveMemoryToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(32<<20))
		body := randomBody(1, 300<<10)
		h.put("key", body)
		end := h.slowClients(8, 1, 0, "key", body)
		<-time.After(h.e.cfg.WindowTime)
		if idle := h.e.CacheStats().IdleBytes; h.admitted() != 0 || idle != h.pool.InUse() {
			t.Errorf("stalled readers hold %d bytes, and %d are cached", h.admitted(), idle)
		}
		end()
	})
}

// Readers of every kind overlap, stall and leave, with little memory and a drive that fails at times.
func TestRandomReadersGetTheirBytesThroughTheCache(t *testing.T) {
	for seed, p := range []erasure.Profile{{K: 1, M: 2}, {K: 3, M: 2}, {K: 8, M: 4}} {
		inBubble(t, p.String(), func(t *testing.T) {
			h := newHarnessWithPool(t, 52<<20, p, 0, cacheOf(6<<20), func(c *Config) { c.AdmitTimeout = time.Hour })
			body := randomBody(1, 7<<20)
			h.putParts("key", body, 2<<20+4099)
			h.delayReads(time.Millisecond)
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			var readers sync.WaitGroup
			for range 60 {
				off := rng.IntN(2) * rng.IntN(len(body))
				v := &gatherer{verifier: verifier{body[off:][:1+rng.IntN(len(body)-off)]}, inFlight: 8 << 20}
				w, limit := []io.Writer{v, &v.verifier}[rng.IntN(2)], []time.Duration{time.Hour, time.Hour, 1500 * time.Microsecond}[rng.IntN(3)]
				if rng.IntN(10) == 0 {
					v.delay = 2 * h.e.cfg.WindowTime
				}
				h.nodes.Node(2).SetDown(rng.IntN(4) == 0)
				readers.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					err := h.open("key").WriteRange(ctx, w, int64(off), int64(len(v.want)))
					if (err == nil && len(v.want) > 0) || (err != nil && (limit == time.Hour || ctx.Err() == nil)) {
						t.Errorf("read at %d: %d bytes are missing, %v", off, len(v.want), err)
					}
				})
				<-time.After(time.Duration(rng.IntN(900)) * time.Microsecond)
			}
			readers.Wait()
			h.eventually("only the cache holds memory", func() bool { return h.pool.InUse() == h.e.CacheStats().IdleBytes })
			if h.e.CacheStats().HitBytes == 0 {
				t.Error("nothing was shared")
			}
		})
	}
}
