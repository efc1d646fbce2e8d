package object

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/iotest"

	"objstore/erasure"
)

func TestACutOffUploadKeepsItsReadersError(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 1}, 0)
	cutOff := fmt.Errorf("incomplete body: %w", io.ErrUnexpectedEOF)
	for _, size := range []int64{100, 1 << 20, 16 << 20} {
		body := Body{Reader: io.MultiReader(bytes.NewReader(make([]byte, size-10)), iotest.ErrReader(cutOff)), Length: size}
		if _, err := h.e.Put(t.Context(), &PutRequest{Bucket: testBucket, Key: "key", Body: body}); !errors.Is(err, cutOff) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
