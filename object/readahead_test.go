package object

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// gatherer is an RDMA client. Each transfer to it takes delay.
type gatherer struct {
	verifier
	inFlight int64
	delay    time.Duration
}

func (g *gatherer) Reaches(*shard.Buf) bool             { return true }
func (g *gatherer) InFlightBytes() int64                { return g.inFlight }
func (g *gatherer) ReadInto(*shard.Buf, [][]byte) error { return errors.ErrUnsupported }

func (g *gatherer) Write(p []byte) (int, error) {
	<-time.After(g.delay)
	return g.verifier.Write(p)
}

func (g *gatherer) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	var spans []shard.Span
	for _, p := range pieces {
		spans = append(spans, shard.Span{Buf: buf, Data: p})
	}
	return g.WriteSpans(spans)
}

func (g *gatherer) WriteSpans(spans []shard.Span) error {
	<-time.After(g.delay)
	for _, s := range spans {
		if _, ok := verbs.OffsetIn(s.Buf.B, s.Data); !ok {
			return errors.New("a span lies outside its buffer")
		}
		if _, err := g.verifier.Write(s.Data); err != nil {
			return err
		}
	}
	return nil
}

func (h *harness) putParts(key string, body []byte, partSize int) {
	h.t.Helper()
	id := h.createUpload(key)
	var parts []metadata.CompletePart
	for part := range slices.Chunk(body, partSize) {
		parts = append(parts, h.putPart(key, id, len(parts)+1, part))
	}
	if _, err := h.e.Complete(h.t.Context(), completeOf(key, id, parts...)); err != nil {
		h.t.Fatal(err)
	}
}

// Time is simulated, so the rounds are counted, not measured.
func TestReadAheadCrossesPartsAsDeepAsThePortNeeds(t *testing.T) {
	for _, c := range []struct{ inFlight, pool, least, most int64 }{
		{0, 192 << 20, 18, 18},
		{4 << 20, 192 << 20, 6, 6},
		{8 << 20, 192 << 20, 4, 4},
		{8 << 20, minPool, 7, 18}, // one client gets only a share
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarnessWithPool(t, c.pool, erasure.Profile{K: 8, M: 4}, 0)
			body := randomBody(1, 17<<20)
			h.putParts("key", body, 1<<20)
			h.delayReads(time.Millisecond - 1) // a read ends just before the transfer beside it
			w, began := &gatherer{verifier{body}, c.inFlight, time.Millisecond}, time.Now()
			if err := h.open("key").WriteRange(t.Context(), w, 0, int64(len(body))); err != nil || len(w.want) > 0 {
				t.Fatalf("%d bytes are missing, %v", len(w.want), err)
			}
			if rounds := time.Since(began).Round(time.Millisecond).Milliseconds(); rounds < c.least || rounds > c.most {
				t.Errorf("%+v: 17 parts took %d rounds", c, rounds)
			}
		})
	}
}

func TestWindowsAreNotWideWithoutTheMemoryToDecodeThem(t *testing.T) {
	h := newHarnessWithPool(t, 64<<20, twoPlusTwo, 0)
	body := randomBody(1, 17<<20)
	dst := &fakeDMA{t: t}
	h.putByDMA("key", body, &fakeDMA{t: t})
	h.expectByDMA("key", 0, body, dst)
	if dst.largest != 2<<20 {
		t.Errorf("transfers of %d bytes, expected one stripe", dst.largest)
	}
}

func TestAnUnreadablePartFailsTheReadAfterThePartsBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 1}, 0, cacheOf(32<<20))
		body := randomBody(1, 4<<20)
		h.putParts("key", body, 1<<20)
		o := h.open("key")
		for i := range 2 {
			h.mem(o.Parts[2].Blob, i).Drop(h.ref(o.Parts[2].Blob, i))
		}
		w := &gatherer{verifier{body}, 8 << 20, time.Millisecond}
		if err := o.WriteRange(t.Context(), w, 0, int64(len(body))); !oerr.Is(err, oerr.Unavailable) || len(w.want) != 2<<20 {
			t.Errorf("%d bytes are missing, %v; want two parts missing", len(w.want), err)
		}
	})
}

// stuckPart stores two parts. Reads of the first shard of one hang, and like direct reads cannot be cancelled.
func stuckPart(t *testing.T, part int) (*harness, []byte) {
	h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(32<<20), func(c *Config) {
		c.Node = 99 // has no parity shard to read in place of the stuck one
	})
	body := randomBody(1, 4<<20)
	h.putParts("key", body, 2<<20)
	stuck := h.open("key").Parts[part].Blob.ID
	h.nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
		if c.Ref.Blob == stuck && c.Ref.Index == 0 {
			<-t.Context().Done()
		}
		return nil
	})
	return h, body
}

// exhaustReadMemory takes what the waiting reads have left.
func (h *harness) exhaustReadMemory() (release func()) {
	synctest.Wait()
	bulk := h.e.reader.Windows.Bulk
	return occupy(bulk, bulk.Capacity()-bulk.Used())
}

func TestAStuckReadLeavesTheMemoryForRebuildingFree(t *testing.T) {
	for part, name := range []string{"the window is copied", "without room for a copy, read-ahead is dropped"} {
		inBubble(t, name, func(t *testing.T) {
			h, body := stuckPart(t, part)
			w := &gatherer{verifier{body[9:]}, 8 << 20, 3 * h.e.cfg.HedgeMax}
			done := make(chan error, 1)
			go func() { done <- h.open("key").WriteRange(t.Context(), w, 9, int64(len(body)-9)) }()
			if part == 1 {
				defer h.exhaustReadMemory()()
			}
			<-time.After(2 * h.e.cfg.HedgeMax)
			if held, rebuilt := h.e.reader.Decoding.Bulk.Used(), h.events.count(EventDegraded); held != 0 || rebuilt != 1 {
				t.Errorf("after %d windows were rebuilt, %d bytes are held", rebuilt, held)
			}
			if err := <-done; err != nil || len(w.want) > 0 || h.e.reader.Decoding.Bulk.Used() != 0 {
				t.Errorf("%d bytes are missing, %v, or the cache holds memory for rebuilding", len(w.want), err)
			}
		})
	}
}

func TestAStalledClientYieldsTheMemoryForRebuilding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := stuckPart(t, 0)
		defer h.slowClients(1, 1, 0, "key", body)()
		defer h.exhaustReadMemory()()
		<-time.After(h.e.cfg.HedgeMax + h.e.cfg.WindowTime/2)
		offered := h.e.reader.Decoding.Bulk.Used()
		<-time.After(h.e.cfg.WindowTime)
		if stalled := h.e.reader.Decoding.Bulk.Used(); offered == 0 || stalled != 0 {
			t.Errorf("the client holds %d bytes during the offer, and %d after it", offered, stalled)
		}
	})
}
