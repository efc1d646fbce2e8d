package write_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/object"
)

const slab22 = 4 << 20 // bytes in a slab of a large body at 2+2

// crowd runs 200 requests of the user "greedy" until end is called.
func crowd(t *testing.T, request func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(object.WithCaller(t.Context(), "greedy"))
	var running sync.WaitGroup
	for range 200 {
		running.Go(func() { request(ctx) })
	}
	synctest.Wait()
	return func() {
		cancel()
		running.Wait()
	}
}

// roundTrip puts and gets a body as a user, and fails if that takes longer than limit.
func roundTrip(h *blobtest.Harness, user string, body []byte, limit time.Duration) {
	h.T.Helper()
	ctx, began := object.WithCaller(h.T.Context(), user), time.Now()
	var got bytes.Buffer
	_, err := h.Engine.Put(ctx, h.Request(user, body))
	if err == nil {
		err = h.Open(user).WriteRange(ctx, blobtest.To(&got), 0, int64(len(body)))
	}
	if took := time.Since(began); err != nil || took > limit || !bytes.Equal(got.Bytes(), body) {
		h.T.Errorf("%s read %d of %d bytes after %v: %v", user, got.Len(), len(body), took, err)
	}
}

// occupySlabs takes all memory for uploads' buffers.
func occupySlabs(h *blobtest.Harness) (release func()) {
	m := h.Writer.Slabs
	bulk, small := blobtest.Occupy(m.Bulk, m.Bulk.Capacity()), blobtest.Occupy(m.Small, m.Small.Capacity())
	return func() {
		bulk()
		small()
	}
}
