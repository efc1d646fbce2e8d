package object_test

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestHeadBucketBelievesTheGroupAndNotAStaleView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		h.Router.QueryDelay.Store(int64(time.Hour))
		if _, err := h.Engine.HeadBucket(t.Context(), blobtest.Bucket); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("while the group is silent: %v, expected %s", err, oerr.Unavailable)
		}
		h.Router.QueryDelay.Store(0)
		if _, err := h.Engine.HeadBucket(t.Context(), blobtest.Bucket); err != nil {
			t.Errorf("when the group answers again: %v", err)
		}
		if _, err := h.Router.Command(t.Context(), blobtest.Bucket, &metadata.Command{Op: metadata.OpSealSpan}); err != nil {
			t.Fatal(err)
		}
		if _, err := h.Engine.HeadBucket(t.Context(), blobtest.Bucket); !oerr.Is(err, oerr.NoSuchBucket) {
			t.Errorf("after a deletion that the view lacks: %v, expected %s", err, oerr.NoSuchBucket)
		}
	})
}
