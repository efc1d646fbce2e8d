package object_test

import (
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
)

func TestRangesOutsideTheBodyAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		for _, size := range []int{10, blobtest.OneSlab} {
			h.Put("key", blobtest.RandomBody(1, size))
			for _, r := range [][2]int64{{-1, 1}, {0, int64(size) + 1}, {int64(size), 1}, {1, -1}, {1, 1<<63 - 1}} {
				if _, err := h.Read("key", r[0], r[1]); !oerr.Is(err, oerr.InvalidRange) {
					t.Errorf("range %v of %d bytes: %v, expected %s", r, size, err, oerr.InvalidRange)
				}
			}
		}
	})
}
