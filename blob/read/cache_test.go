package read_test

import (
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

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

const cacheExpiry = 90 * time.Second // after which nothing unused is left

func cacheOf(size int64) func(*object.Config) { return func(c *object.Config) { c.CacheBytes = size } }

// delayReads makes every shard read take d, and returns the bytes asked for.
func delayReads(h *blobtest.Harness, d time.Duration) *atomic.Int64 {
	var asked atomic.Int64
	h.Nodes.SetFault(shardtest.All(func(_ context.Context, c shardtest.Call) error {
		if c.Op == shardtest.OpRead {
			asked.Add(int64(c.Length))
		}
		return nil
	}, shardtest.Delay(d, shardtest.OpRead)))
	return &asked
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
		blobtest.InBubble(t, c.name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(c.cache))
			body := blobtest.RandomBody(1, c.size)
			h.Put("key", body)
			asked := delayReads(h, time.Millisecond)
			var readers sync.WaitGroup
			for range 32 {
				readers.Go(func() { h.Verify("key", 0, body) })
				<-time.After(c.apart)
			}
			readers.Wait()
			size := int64(c.size)
			if hits := h.Engine.CacheStats().HitBytes; asked.Load() != c.want*size || hits != (32-c.want)*size {
				t.Errorf("%d bytes fetched and %d shared, want %d fetches of %d", asked.Load(), hits, c.want, size)
			}
			<-time.After(cacheExpiry)
			if used := h.Pool.InUse(); used != 0 {
				t.Errorf("an idle gateway holds %d bytes", used)
			}
		})
	}
}

func TestTheCacheKeepsOnlyHotWindowsAndYieldsItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, limit = 1 << 20, 3 << 20
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(limit))
		body, mem := blobtest.RandomBody(1, size), h.Reader.Windows
		for i := range 5 {
			h.Put(fmt.Sprint(i), body)
		}
		scan := func(want int64) {
			t.Helper()
			for i := range 5 {
				h.Verify(fmt.Sprint(i), 0, body)
			}
			if got := h.Engine.CacheStats().IdleBytes; got != want || admitted(h) != 0 {
				t.Fatalf("%d bytes are cached, want %d; %d are admitted", got, want, admitted(h))
			}
		}
		scan(0)
		scan(limit)

		// Other users take all memory. The cache shrinks only when it has to, and delays nobody.
		var taken []*blob.Buffer
		for {
			b := mem.TryGet(object.WithCaller(t.Context(), fmt.Sprint(len(taken))), size/2)
			if b == nil {
				break
			}
			taken = append(taken, b)
			if got, want := h.Engine.CacheStats().IdleBytes, min(limit, mem.Free()/size*size); got != want {
				t.Fatalf("%d bytes are cached while %d are free, want %d", got, mem.Free(), want)
			}
		}
		if h.Engine.CacheStats().IdleBytes == limit || h.Pool.InUse() > mem.Bulk.Capacity()+mem.Small.Capacity() {
			t.Errorf("the cache has kept its memory, and %d bytes are in use", h.Pool.InUse())
		}
		for _, b := range taken {
			b.Release()
		}
		scan(limit)
	})
}

func TestACachedWindowCountsOnlyTowardsItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, cacheOf(8<<20))
		h.Put("key", blobtest.RandomBody(1, 2<<20))
		for _, user := range []string{"cold", "warm", "cached"} {
			client := writerFunc(func(p []byte) (int, error) {
				synctest.Wait()
				if who, held := h.Reader.Windows.Bulk.Busiest(); who != user || held != admitted(h) {
					t.Errorf("while %s reads, %q holds %d of %d bytes", user, who, held, admitted(h))
				}
				return len(p), nil
			})
			err := h.Open("key").WriteRange(object.WithCaller(t.Context(), user), blobtest.To(client), 0, 2<<20)
			synctest.Wait()
			if err != nil || admitted(h) != 0 {
				t.Errorf("after %s has read, %d bytes are admitted: %v", user, admitted(h), err)
			}
		}
		if h.Engine.CacheStats().HitBytes == 0 {
			t.Error("no read used the cache")
		}
	})
}

// brokenAdapter fails a transfer that it cannot stop, and so keeps its buffer.
type brokenAdapter struct {
	blobtest.FakeDMA
	kept *shard.Buf
}

func (a *brokenAdapter) WriteFrom(buf *shard.Buf, _ [][]byte) error {
	buf.Retain()
	a.kept = buf
	return blobtest.ErrHungUp
}

func TestAWindowThatAnAdapterKeepsStaysAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, cacheOf(8<<20))
		body := blobtest.RandomBody(1, 2<<20)
		h.Put("key", body)
		h.Expect("key", body) // the next read makes the window hot
		a := &brokenAdapter{}
		if err := h.Open("key").WriteRange(t.Context(), blobtest.To(a), 0, 2<<20); !errors.Is(err, blobtest.ErrHungUp) {
			t.Fatal(err)
		}
		synctest.Wait()
		if admitted(h) != 2<<20 {
			t.Errorf("the adapter has %d bytes, of which %d are admitted", h.Pool.InUse(), admitted(h))
		}
		a.kept.Release()
		if admitted(h) != 0 {
			t.Errorf("%d bytes stay admitted", admitted(h))
		}
	})
}

func TestReadersOutliveTheOneWhoseFetchTheyJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(32<<20))
		body := blobtest.RandomBody(1, 256<<10)
		h.Put("key", body)
		asked := delayReads(h, time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		first := make(chan error, 1)
		go func() { first <- h.Open("key").WriteRange(ctx, blobtest.To(io.Discard), 0, int64(len(body))) }()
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
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(32<<20))
		body := blobtest.RandomBody(1, 300<<10)
		h.Put("key", body)
		end := slowClients(h, 8, 1, 0, "key", body)
		<-time.After(h.Reader.WindowTime)
		if idle := h.Engine.CacheStats().IdleBytes; admitted(h) != 0 || idle != h.Pool.InUse() {
			t.Errorf("stalled readers hold %d bytes, and %d are cached", admitted(h), idle)
		}
		end()
	})
}

// Readers of every kind overlap, stall and leave, with little memory and a drive that fails at times.
func TestRandomReadersGetTheirBytesThroughTheCache(t *testing.T) {
	for seed, p := range []erasure.Profile{{K: 1, M: 2}, {K: 3, M: 2}, {K: 8, M: 4}} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			h := blobtest.NewWithPool(t, 52<<20, p, 0, cacheOf(6<<20), func(c *object.Config) { c.AdmitTimeout = time.Hour })
			body := blobtest.RandomBody(1, 7<<20)
			h.PutParts("key", body, 2<<20+4099)
			delayReads(h, time.Millisecond)
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			var readers sync.WaitGroup
			for range 60 {
				off := rng.IntN(2) * rng.IntN(len(body))
				v := &blobtest.Gatherer{Verifier: blobtest.Verifier{Want: body[off:][:1+rng.IntN(len(body)-off)]}, InFlight: 8 << 20}
				w, limit := []io.Writer{v, &v.Verifier}[rng.IntN(2)], []time.Duration{time.Hour, time.Hour, 1500 * time.Microsecond}[rng.IntN(3)]
				if rng.IntN(10) == 0 {
					v.Delay = 2 * h.Reader.WindowTime
				}
				h.Nodes.Node(2).SetDown(rng.IntN(4) == 0)
				readers.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					err := h.Open("key").WriteRange(ctx, blobtest.To(w), int64(off), int64(len(v.Want)))
					if (err == nil && len(v.Want) > 0) || (err != nil && (limit == time.Hour || ctx.Err() == nil)) {
						t.Errorf("read at %d: %d bytes are missing, %v", off, len(v.Want), err)
					}
				})
				<-time.After(time.Duration(rng.IntN(900)) * time.Microsecond)
			}
			readers.Wait()
			h.Eventually("only the cache holds memory", func() bool { return h.Pool.InUse() == h.Engine.CacheStats().IdleBytes })
			if h.Engine.CacheStats().HitBytes == 0 {
				t.Error("nothing was shared")
			}
		})
	}
}
