//go:build unported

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
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 8, M: 4}, 0)
		body := randomBody(1, 17<<20)
		h.putParts("key", body, 1<<20)
		h.delayReads(time.Millisecond - 1) // a read ends just before the transfer beside it
		for _, c := range []struct{ inFlight, memory, least, most int64 }{
			{0, 64 << 20, 18, 18},
			{4 << 20, 64 << 20, 6, 6},
			{8 << 20, 64 << 20, 4, 4},
			{8 << 20, 8 << 20, 10, 18}, // one client gets only a share
		} {
			h.e.admit.read = newSplitGate(c.memory)
			w, began := &gatherer{verifier{body}, c.inFlight, time.Millisecond}, time.Now()
			if err := h.open("key").WriteRange(t.Context(), w, 0, int64(len(body))); err != nil || len(w.want) > 0 {
				t.Fatalf("%d bytes are missing, %v", len(w.want), err)
			}
			if rounds := time.Since(began).Round(time.Millisecond).Milliseconds(); rounds < c.least || rounds > c.most {
				t.Errorf("%+v: 17 parts took %d rounds", c, rounds)
			}
		}
	})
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
		c.WindowTime = time.Hour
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
func (h *harness) exhaustReadMemory() *lease {
	synctest.Wait()
	bulk := h.e.admit.read.bulk
	return bulk.try("", bulk.size-bulk.used.Load())
}

func TestAStuckReadLeavesTheMemoryForRebuildingFree(t *testing.T) {
	for part, name := range []string{"the window is copied", "without room for a copy, read-ahead is dropped"} {
		inBubble(t, name, func(t *testing.T) {
			h, body := stuckPart(t, part)
			w := &gatherer{verifier{body[9:]}, 8 << 20, 3 * h.e.cfg.HedgeMax}
			done := make(chan error, 1)
			go func() { done <- h.open("key").WriteRange(t.Context(), w, 9, int64(len(body)-9)) }()
			if part == 1 {
				defer h.exhaustReadMemory().release()
			}
			<-time.After(2 * h.e.cfg.HedgeMax)
			if held, rebuilt := h.e.admit.rebuild.used.Load(), h.events.count(EventDegraded); held != 0 || rebuilt != 1 {
				t.Errorf("after %d windows were rebuilt, %d bytes are held", rebuilt, held)
			}
			if err := <-done; err != nil || len(w.want) > 0 || h.e.admit.rebuild.used.Load() != 0 {
				t.Errorf("%d bytes are missing, %v, or the cache holds memory for rebuilding", len(w.want), err)
			}
		})
	}
}

func TestAStalledClientYieldsTheMemoryForRebuilding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := stuckPart(t, 0)
		_, end := slowClients(h, 1, 0, "key", int64(len(body)))
		defer h.exhaustReadMemory().release()
		<-time.After(2 * h.e.cfg.HedgeMax)
		l, err := h.e.admit.rebuild.enter(t.Context(), h.e.admit.rebuild.size, 2*h.e.cfg.WindowTime)
		if l.drop(); end() != 1 || err != nil {
			t.Errorf("the client was not given up: %v", err)
		}
	})
}
