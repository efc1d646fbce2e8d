package read_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/internal/test/ssetest"
	"objstore/object"
	"objstore/shard"
)

// withEncryptedKey stores an encrypted object. The gateway has no shard, and no cache.
func withEncryptedKey(t *testing.T, pool int64, size int) (*blobtest.Harness, []byte) {
	h := blobtest.NewWithPool(t, pool, erasure.Profile{K: 2, M: 1}, 0, func(c *object.Config) { c.Node = 99 })
	body := blobtest.RandomBody(1, size)
	h.Must(h.PutWith(blobtest.WithS3, "key", body))
	return h, body
}

func TestAnEncryptedGETKeepsAsMuchInFlightAsThePortNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const inFlight = 6 << 20
		h, body := withEncryptedKey(t, 512<<20, 47<<20)
		c, done := blobtest.NewBatchClient(body, inFlight), make(chan error)
		go func() { done <- c.Get(t.Context(), h) }()
		synctest.Wait() // the first transfer is blocked
		if held := h.Reader.Windows.Bulk.Used(); held > 2*inFlight+3*8<<20 {
			t.Errorf("a blocked client holds %d bytes, expected two transfers and three windows at most", held)
		}
		h.Must(<-done)
		full := inFlight / sse.StoredSegment * sse.PlainSegment
		if between := c.Batches[1 : len(c.Batches)-1]; slices.Min(between) != full || slices.Max(c.Batches) != full {
			t.Errorf("transfers of %v bytes, expected %d between the first and the last", c.Batches, full)
		}
		small := blobtest.NewBatchClient(body[:2<<20], inFlight)
		h.Must(small.Get(t.Context(), h))
		if len(small.Batches) > 0 || len(c.Want)+len(small.Want) > 0 {
			t.Errorf("a small range used the outbox for %v bytes, or bytes are missing", small.Batches)
		}
	})
}

func TestEncryptedGETsEndWithAnyAmountOfMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withEncryptedKey(t, 96<<20, 5<<20+1)
		bulk := h.Reader.Windows.Bulk
		for _, eighths := range []int64{0, 4, 5, 8} {
			release := blobtest.Occupy(bulk, bulk.Capacity()*eighths/8)
			var clients sync.WaitGroup
			for range 6 {
				c, registered := blobtest.NewBatchClient(body, 48<<20), map[*shard.Buf]bool{}
				c.Reachable = func(buf *shard.Buf) bool {
					if _, ok := registered[buf]; !ok {
						registered[buf] = len(registered)%3 != 2
					}
					return registered[buf]
				}
				clients.Go(func() {
					if err := c.Get(t.Context(), h); err != nil || len(c.Want) > 0 {
						t.Errorf("%d/8 in use: %d bytes are missing, %v", eighths, len(c.Want), err)
					}
				})
			}
			clients.Wait()
			release()
		}
	})
}

func TestAnEncryptedGETSendsNothingAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withEncryptedKey(t, 192<<20, 12<<20)
		for _, size := range []int{3 << 20, len(body)} { // the first is queued as a whole
			c := blobtest.NewBatchClient(body[:size], 2<<20)
			c.FailAt = 2
			if err := c.Get(t.Context(), h); !errors.Is(err, blobtest.ErrClientGone) || len(c.Batches) != 2 {
				t.Errorf("%d bytes: %v after transfers of %v", size, err, c.Batches)
			}
		}
		const at = 1 << 20 // of shard 0, and so twice that of the body
		b := h.Blob("key")
		genuine, _ := h.Mem(b, 0).Data(h.Ref(b, 0))
		for name, block := range ssetest.Forgeries(genuine[at:][:shard.BlockSize], genuine) {
			h.Forge(b, 0, slices.Concat(genuine[:at], block, genuine[at+len(block):]))
			c := blobtest.NewBatchClient(body, 8<<20)
			h.ExpectError(oerr.Corrupt, c.Get(t.Context(), h))
			sent := 0
			for _, n := range c.Batches {
				sent += n
			}
			if want := 2 * at / sse.StoredSegment * sse.PlainSegment; sent != want {
				t.Errorf("%s: %d bytes were sent, expected the %d before the forged block", name, sent, want)
			}
		}
		h.Forge(b, 0, genuine)
		h.Must(blobtest.NewBatchClient(body, 8<<20).Get(t.Context(), h))
	})
}
