package object

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestHeadBucketBelievesTheGroupAndNotAStaleView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		h.router.QueryDelay.Store(int64(time.Hour))
		if _, err := h.e.HeadBucket(t.Context(), testBucket); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("while the group is silent: %v, expected %s", err, oerr.Unavailable)
		}
		h.router.QueryDelay.Store(0)
		if _, err := h.e.HeadBucket(t.Context(), testBucket); err != nil {
			t.Errorf("when the group answers again: %v", err)
		}
		if _, err := h.router.Command(t.Context(), testBucket, &metadata.Command{Op: metadata.OpSealSpan}); err != nil {
			t.Fatal(err)
		}
		if _, err := h.e.HeadBucket(t.Context(), testBucket); !oerr.Is(err, oerr.NoSuchBucket) {
			t.Errorf("after a deletion that the view lacks: %v, expected %s", err, oerr.NoSuchBucket)
		}
	})
}
