package read_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard"
)

// rdmaClient stands in for the RDMA mover. It compares each byte with the one that belongs there.
type rdmaClient struct {
	h            *blobtest.Harness
	want         []byte // the client's memory after the read
	destinations []shard.Destination
	always       bool // not selective
	avoided      ident.Node
	refuse       func(ident.Node, *shard.Placement) bool
	delay        time.Duration // of the port

	at                      int64
	placed, unstaged, stops atomic.Int64
	detours                 [shard.Detours]atomic.Int64
	mu                      sync.Mutex
	got                     map[int64]int64 // the length of each write, by offset
}

var (
	_ shard.Placer       = (*rdmaClient)(nil)
	_ shard.GatherWriter = (*rdmaClient)(nil)
)

func newRDMAClient(h *blobtest.Harness, want []byte) *rdmaClient {
	return &rdmaClient{h: h, want: want, got: map[int64]int64{},
		destinations: []shard.Destination{{Length: uint64(len(want))}}}
}

func (c *rdmaClient) Selective() bool { return !c.always }

func (c *rdmaClient) Places(node ident.Node) bool { return node != c.avoided }

func (c *rdmaClient) StopPlacing(ident.Node) { c.stops.Add(1) }

func (c *rdmaClient) CountDetour(why shard.Detour, n int64) { c.detours[why].Add(n) }

func (c *rdmaClient) PlacementLimits() shard.PlacementLimits {
	return shard.PlacementLimits{Batch: 32, BatchBytes: 16 << 20, InFlightBytes: 48 << 20}
}

func (c *rdmaClient) InFlightBytes() int64 { return 48 << 20 }

func (c *rdmaClient) Reaches(*shard.Buf) bool { return true }

func (c *rdmaClient) ReadInto(*shard.Buf, [][]byte) error { return errors.ErrUnsupported }

func (c *rdmaClient) At(at int64) error {
	c.at = at
	return nil
}

func (c *rdmaClient) Locate(at, n int64) (offset, adjacent int64) {
	for _, d := range c.destinations {
		if at < int64(d.Length) {
			return int64(d.Offset) + at, min(n, int64(d.Length)-at)
		}
		at -= int64(d.Length)
	}
	panic("past the end of the response")
}

func (c *rdmaClient) receive(offset int64, p []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.got[offset] != 0 || !bytes.HasPrefix(c.want[offset:], p) {
		c.h.T.Errorf("%d bytes at %d are wrong, or came twice", len(p), offset)
	}
	c.got[offset] = int64(len(p))
}

func (c *rdmaClient) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		offset, n := c.Locate(c.at, int64(len(rest)))
		c.receive(offset, rest[:n])
		c.at, rest = c.at+n, rest[n:]
	}
	return len(p), nil
}

func (c *rdmaClient) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	var spans []shard.Span
	for _, p := range pieces {
		spans = append(spans, shard.Span{Buf: buf, Data: p})
	}
	return c.WriteSpans(spans)
}

func (c *rdmaClient) WriteSpans(spans []shard.Span) error { return c.WriteSpansAt(spans, nil) }

func (c *rdmaClient) WriteSpansAt(spans []shard.Span, at []int64) error {
	<-time.After(c.delay)
	for i, span := range spans {
		if at != nil {
			c.at = at[i]
		}
		n, _ := c.Write(span.Data)
		c.unstaged.Add(int64(n))
	}
	return nil
}

func (c *rdmaClient) Place(ctx context.Context, node ident.Node, p *shard.Placement) error {
	return c.PlaceBatch(ctx, node, []shard.Placement{*p})
}

func (c *rdmaClient) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	ep, _ := c.h.Nodes.Endpoint(node, 0)
	data, errs := make([][]byte, len(ps)), make([]error, len(ps))
	var reads sync.WaitGroup
	for i, p := range ps {
		if err := p.Validate(uint64(len(c.want))); err != nil || node == c.avoided {
			c.h.T.Errorf("a placement for node %d: %v", node, err)
		}
		if c.refuse != nil && c.refuse(node, &p) {
			errs[i] = errors.ErrUnsupported
			continue
		}
		data[i] = make([]byte, p.Read.Length)
		reads.Go(func() { errs[i] = ep.ReadChecked(ctx, p.Read, nil, data[i]) })
	}
	reads.Wait()
	if errors.Join(errs...) != nil {
		return oerr.Errorf("test", oerr.Busy, "not placed") // the mover does not pass the cause on
	}
	if !retry.Pause(ctx, c.delay) {
		return oerr.Errorf("test", oerr.Busy, "stopped")
	}
	for i, p := range ps {
		for _, piece := range p.Pieces {
			c.receive(int64(piece.Window), data[i][piece.At:][:piece.Len])
		}
		c.placed.Add(p.Bytes())
	}
	return nil
}

// expectComplete requires that the writes fill the destinations exactly, and that every byte was
// placed or has a reason.
func (c *rdmaClient) expectComplete(err error) {
	c.h.T.Helper()
	writes, unexplained := 0, -c.placed.Load()
	for why := shard.NoDetour + 1; why < shard.Detours; why++ {
		unexplained -= c.detours[why].Load()
	}
	for _, d := range c.destinations {
		unexplained += int64(d.Length)
		at, end := int64(d.Offset), int64(d.Offset+d.Length)
		for ; at < end && c.got[at] > 0; writes++ {
			at += c.got[at]
		}
		if at != end {
			c.h.T.Errorf("destination %+v is filled up to %d", d, at)
		}
	}
	if err != nil || writes != len(c.got) || unexplained != 0 {
		c.h.T.Errorf("%v, with %d stray writes and %d bytes without a reason", err, len(c.got)-writes, unexplained)
	}
}

// get reads from off on, and returns how many bytes were placed.
func (c *rdmaClient) get(key string, off int) int {
	c.h.T.Helper()
	c.expectComplete(c.h.Open(key).WriteRange(c.h.T.Context(), blobtest.To(c), int64(off), int64(len(c.want))))
	return int(c.placed.Load())
}

func expectPlaced(h *blobtest.Harness, placed int, key string, off int, want []byte) {
	h.T.Helper()
	c := newRDMAClient(h, want)
	if got := c.get(key, off); got != placed || int(c.unstaged.Load()) != len(want)-placed {
		h.T.Errorf("%s, %d bytes at %d: %d placed and %d by DMA, expected %d placed and the rest by DMA",
			key, len(want), off, got, c.unstaged.Load(), placed)
	}
}

func TestRangesArePlacedFromOneMiB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := blobtest.New(t, erasure.Profile{K: 8, M: 1}, 0), blobtest.RandomBody(1, 8<<20)
		h.Put("small cells", body[:3<<20])
		h.Put("large cells", body)
		const least = 1 << 20
		for _, key := range []string{"small cells", "large cells"} {
			expectPlaced(h, 0, key, 5, body[5:][:least-1])
			expectPlaced(h, least, key, 5, body[5:][:least])
		}
		c := newRDMAClient(h, body[:9])
		c.always = true
		if c.get("small cells", 0) != 9 {
			t.Error("a client that is not selective had a small range sent by the gateway")
		}
	})
}

func TestHotBytesArePlacedOnceAndThenShared(t *testing.T) {
	for name, c := range map[string]struct {
		cache int64
		gap   time.Duration
	}{
		"at once":                        {32 << 20, 0},
		"overlapping":                    {32 << 20, 300 * time.Microsecond},
		"in turn":                        {32 << 20, time.Second},
		"at once, larger than the cache": {1 << 20, 0},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.NewWithPool(t, 1<<30, blobtest.TwoPlusTwo, 0, cacheOf(c.cache))
			body := blobtest.RandomBody(1, 10<<20)
			h.Put("key", body)
			asked := delayReads(h, time.Millisecond)
			var readers sync.WaitGroup
			var placed atomic.Int64
			for range 32 {
				readers.Go(func() { placed.Add(int64(newRDMAClient(h, body).get("key", 0))) })
				synctest.Wait()
				<-time.After(c.gap)
			}
			readers.Wait()
			if size := int64(len(body)); placed.Load() != size || asked.Load() != 2*size {
				t.Errorf("%d bytes placed and %d read, for an object of %d", placed.Load(), asked.Load(), size)
			}
		})
	}
}

func TestBytesThatTheCacheCannotServeStayPlaced(t *testing.T) {
	const size = 2 << 20
	body := blobtest.RandomBody(1, 9<<20)
	blobtest.InBubble(t, "adjacent ranges", func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, cacheOf(32<<20))
		h.Put("key", body)
		h.Verify("key", 0, body[:5000]) // a header, which stays in the cache
		h.Verify("key", 0, body[:5000])
		for off := 0; off+size < len(body); off += size + 7 {
			expectPlaced(h, size+7, "key", off, body[off:][:size+7])
		}
		expectPlaced(h, 0, "key", size/2, body[size/2:][:size])
		<-time.After(2 * time.Minute)
		expectPlaced(h, size, "key", size/2, body[size/2:][:size])
	})
	for cache, placed := range map[int64]int{0: size, 3*size - 1: size, 3 * size: 0} {
		blobtest.InBubble(t, fmt.Sprint("a second pass with a cache of ", cache), func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0, cacheOf(cache))
			h.PutParts("key", body[:3*size], size)
			for _, want := range []int{size, placed} {
				for off := 0; off < 3*size; off += size {
					expectPlaced(h, want, "key", off, body[off:][:size])
				}
			}
			<-time.After(2 * time.Minute)
			expectPlaced(h, 3*size, "key", 0, body[:3*size])
			expectPlaced(h, 3*placed, "key", 0, body[:3*size])
		})
	}
}

func TestBytesThatHTTPReadersHaveCachedAreNotPlaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, cacheOf(32<<20))
		body := blobtest.RandomBody(1, 2<<20)
		h.Put("key", body)
		h.Verify("key", 0, body)
		h.Verify("key", 0, body)
		expectPlaced(h, 0, "key", 0, body)
		c := newRDMAClient(h, body)
		c.always = true
		if c.get("key", 0) != len(body) {
			t.Error("a client that is not selective was served from the cache")
		}
	})
}

// randomBatch returns random ranges, some of them adjacent, and a client that scatters them.
func randomBatch(h *blobtest.Harness, rng *rand.Rand, bodies [][]byte) ([]object.BatchEntry, *rdmaClient) {
	entries, parts := make([]object.BatchEntry, 1+rng.IntN(6)), [][]byte{}
	key, end := 0, len(bodies[0])
	for i := range entries {
		if end == len(bodies[key]) || rng.IntN(3) > 0 {
			key = blobtest.Pick(rng, 2, 3, rng.IntN(len(bodies))) // mostly those that can be placed
			end = rng.IntN(len(bodies[key])) >> blobtest.Pick(rng, 0, 2, 30)
		}
		n := 1 + rng.IntN(len(bodies[key])-end)>>blobtest.Pick(rng, 0, 0, 0, 6)
		entries[i] = object.BatchEntry{Key: fmt.Sprint(key), Offset: int64(end), Length: int64(n)}
		parts, end = append(parts, bodies[key][end:][:n]), end+n
	}
	c := newRDMAClient(h, nil)
	c.destinations = make([]shard.Destination, len(entries))
	for _, i := range rng.Perm(len(entries)) {
		c.destinations[i] = shard.Destination{Offset: uint64(len(c.want)), Length: uint64(len(parts[i]))}
		c.want = append(append(c.want, parts[i]...), "gap"[:rng.IntN(4)]...)
	}
	return entries, c
}
