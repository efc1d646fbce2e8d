package object_test

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestAnObjectOpenedForARangeServesThatRangeOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partSize, parts = 20_000, 40
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, partSize*parts)
		req := blobtest.CompleteOf("key", h.CreateUpload("key"))
		req.MinPartSize = 0
		for i := range parts {
			req.Parts = append(req.Parts, h.PutPart("key", req.UploadID, i+1, body[i*partSize:][:partSize]))
		}
		if _, err := h.Engine.Complete(t.Context(), req); err != nil {
			t.Fatal(err)
		}

		const off, n = 31*partSize - 7, 2 * partSize // parts 31 to 33, in two chunks
		o, err := h.Engine.OpenParts(t.Context(), blobtest.Bucket, "key", true,
			metadata.PartSelection{By: metadata.SelectBytes, Start: off, Count: n})
		if err != nil {
			t.Fatal(err)
		}
		defer o.Close()
		if len(o.Parts) != 3 || o.PartCount() != parts {
			t.Fatalf("got %d of %d parts, want 3 of %d", len(o.Parts), o.PartCount(), parts)
		}
		h.Put("key", []byte("overwritten"))

		var written bytes.Buffer
		if err := o.WriteRange(t.Context(), blobtest.To(&written), off, n); err != nil || !bytes.Equal(written.Bytes(), body[off:off+n]) {
			t.Errorf("read %d bytes, %v", written.Len(), err)
		}
		placer := &blobtest.MemPlacer{Harness: h, Mem: make([]byte, n), Times: make([]uint8, n)}
		if err := o.WriteRange(t.Context(), blobtest.To(placer), off, n); err != nil || placer.Placed != n {
			t.Errorf("placed %d of %d bytes, %v", placer.Placed, n, err)
		}
		placer.Expect("direct read", body[off:off+n])
		for _, outside := range []int64{0, 30*partSize - 1, 33*partSize - 1} {
			if err := o.WriteRange(t.Context(), blobtest.To(io.Discard), outside, 2); !oerr.Is(err, oerr.Internal) {
				t.Errorf("offset %d is in an omitted part: got %v, want Internal", outside, err)
			}
		}
	})
}
