package write_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/object"
)

func TestACutOffUploadKeepsItsReadersError(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0)
	cutOff := fmt.Errorf("incomplete body: %w", io.ErrUnexpectedEOF)
	for _, size := range []int64{100, 1 << 20, 16 << 20} {
		body := object.Body{Reader: io.MultiReader(bytes.NewReader(make([]byte, size-10)),
			iotest.ErrReader(cutOff)), Length: size}
		if _, err := h.Engine.Put(t.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "key", Body: body}); !errors.Is(err, cutOff) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
