package read_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard/shardtest"
)

// Time is simulated, so the rounds are counted, not measured.
func TestReadAheadCrossesPartsAsDeepAsThePortNeeds(t *testing.T) {
	for _, c := range []struct{ inFlight, pool, least, most int64 }{
		{0, 192 << 20, 18, 18},
		{4 << 20, 192 << 20, 6, 6},
		{8 << 20, 192 << 20, 4, 4},
		{8 << 20, blobtest.MinPool, 7, 18}, // one client gets only a share
	} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.NewWithPool(t, c.pool, erasure.Profile{K: 8, M: 4}, 0)
			body := blobtest.RandomBody(1, 17<<20)
			h.PutParts("key", body, 1<<20)
			delayReads(h, time.Millisecond-1) // a read ends just before the transfer beside it
			w, began := &blobtest.Gatherer{Verifier: blobtest.Verifier{Want: body}, InFlight: c.inFlight,
				Delay: time.Millisecond}, time.Now()
			if err := h.Open("key").WriteRange(t.Context(), blobtest.To(w), 0, int64(len(body))); err != nil || len(w.Want) > 0 {
				t.Fatalf("%d bytes are missing, %v", len(w.Want), err)
			}
			if rounds := time.Since(began).Round(time.Millisecond).Milliseconds(); rounds < c.least || rounds > c.most {
				t.Errorf("%+v: 17 parts took %d rounds", c, rounds)
			}
		})
	}
}

func TestWindowsAreNotWideWithoutTheMemoryToDecodeThem(t *testing.T) {
	h := blobtest.NewWithPool(t, 64<<20, blobtest.TwoPlusTwo, 0)
	body := blobtest.RandomBody(1, 17<<20)
	dst := &blobtest.FakeDMA{T: t}
	h.PutByDMA("key", body, &blobtest.FakeDMA{T: t})
	h.ExpectByDMA("key", 0, body, dst)
	if dst.Largest != 2<<20 {
		t.Errorf("transfers of %d bytes, expected one stripe", dst.Largest)
	}
}

func TestAnUnreadablePartFailsTheReadAfterThePartsBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0, cacheOf(32<<20))
		body := blobtest.RandomBody(1, 4<<20)
		h.PutParts("key", body, 1<<20)
		o := h.Open("key")
		for i := range 2 {
			h.Mem(o.Parts[2].Blob, i).Drop(h.Ref(o.Parts[2].Blob, i))
		}
		w := &blobtest.Gatherer{Verifier: blobtest.Verifier{Want: body}, InFlight: 8 << 20, Delay: time.Millisecond}
		if err := o.WriteRange(t.Context(), blobtest.To(w), 0, int64(len(body))); !oerr.Is(err, oerr.Unavailable) || len(w.Want) != 2<<20 {
			t.Errorf("%d bytes are missing, %v; want two parts missing", len(w.Want), err)
		}
	})
}

// stuckPart stores two parts. Reads of the first shard of one hang, and like direct reads cannot be cancelled.
func stuckPart(t *testing.T, part int) (*blobtest.Harness, []byte) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, cacheOf(32<<20), func(c *object.Config) {
		c.Node = 99 // has no parity shard to read in place of the stuck one
	})
	body := blobtest.RandomBody(1, 4<<20)
	h.PutParts("key", body, 2<<20)
	stuck := h.Open("key").Parts[part].Blob.ID
	h.Nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
		if c.Ref.Blob == stuck && c.Ref.Index == 0 {
			<-t.Context().Done()
		}
		return nil
	})
	return h, body
}

// exhaustReadMemory takes what the waiting reads have left.
func exhaustReadMemory(h *blobtest.Harness) (release func()) {
	synctest.Wait()
	bulk := h.Reader.Windows.Bulk
	return blobtest.Occupy(bulk, bulk.Capacity()-bulk.Used())
}

func TestAStuckReadLeavesTheMemoryForRebuildingFree(t *testing.T) {
	for part, name := range []string{"the window is copied", "without room for a copy, read-ahead is dropped"} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h, body := stuckPart(t, part)
			w := &blobtest.Gatherer{Verifier: blobtest.Verifier{Want: body[9:]}, InFlight: 8 << 20, Delay: 3 * h.Reader.HedgeMax}
			done := make(chan error, 1)
			go func() { done <- h.Open("key").WriteRange(t.Context(), blobtest.To(w), 9, int64(len(body)-9)) }()
			if part == 1 {
				defer exhaustReadMemory(h)()
			}
			<-time.After(2 * h.Reader.HedgeMax)
			if held, rebuilt := h.Reader.Decoding.Bulk.Used(), h.Events.Count(blob.EventDegraded); held != 0 || rebuilt != 1 {
				t.Errorf("after %d windows were rebuilt, %d bytes are held", rebuilt, held)
			}
			if err := <-done; err != nil || len(w.Want) > 0 || h.Reader.Decoding.Bulk.Used() != 0 {
				t.Errorf("%d bytes are missing, %v, or the cache holds memory for rebuilding", len(w.Want), err)
			}
		})
	}
}

func TestAStalledClientYieldsTheMemoryForRebuilding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := stuckPart(t, 0)
		defer slowClients(h, 1, 1, 0, "key", body)()
		defer exhaustReadMemory(h)()
		<-time.After(h.Reader.HedgeMax + h.Reader.WindowTime/2)
		offered := h.Reader.Decoding.Bulk.Used()
		<-time.After(h.Reader.WindowTime)
		if stalled := h.Reader.Decoding.Bulk.Used(); offered == 0 || stalled != 0 {
			t.Errorf("the client holds %d bytes during the offer, and %d after it", offered, stalled)
		}
	})
}
