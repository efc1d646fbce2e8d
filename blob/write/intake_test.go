package write_test

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/blob/write"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestABodyThatComesByDMAIsCommittedOnlyIfAllOfItArrives(t *testing.T) {
	for _, extra := range []int{-1, 0, 1} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			committed := false
			req := newRequest(h, func(*metadata.Blob) error {
				committed = true
				return nil
			})
			req.Origin = write.FromAdapter
			dma := &blobtest.FakeDMA{T: t, Buffer: *bytes.NewBuffer(make([]byte, blobtest.OneSlab+extra))}
			req.Body, req.DMA = dma, dma
			err := h.Writer.Write(t.Context(), req)
			if committed != (extra == 0) || committed != (err == nil) {
				t.Errorf("%+d bytes: committed %t, %v", extra, committed, err)
			}
		})
	}
}

// failsOnce is a body that fails one read after left bytes, and then goes on.
type failsOnce struct {
	io.Reader
	left int
}

func (r *failsOnce) Read(p []byte) (int, error) {
	if r.left == 0 {
		r.left--
		return 0, failure(oerr.Corrupt)
	}
	if r.left > 0 {
		p = p[:min(len(p), r.left)]
	}
	n, err := r.Reader.Read(p)
	r.left -= n
	return n, err
}

func TestLaterReadsDoNotHideTheErrorOfABody(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		req := newRequest(h, func(*metadata.Blob) error { return nil })
		req.Origin = write.FromStore
		req.Length = int64(size)
		req.Body = &failsOnce{Reader: bytes.NewReader(make([]byte, size)), left: 100}
		h.ExpectError(oerr.Corrupt, h.Writer.Write(t.Context(), req))
	})
}
