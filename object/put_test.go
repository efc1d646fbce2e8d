package object_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
)

func TestAPutIntoNoBucketIsRefusedOnlyWithKnowledge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		req := h.Request("key", blobtest.RandomBody(1, blobtest.OneSlab))
		req.Bucket = "nowhere"
		if _, err := h.Engine.Put(t.Context(), req); !oerr.Is(err, oerr.NoSuchBucket) {
			t.Errorf("%v, expected %s", err, oerr.NoSuchBucket)
		}
		noQuorum := error(oerr.E("test", oerr.Unavailable, errors.New("no quorum")))
		h.Source.FailSync(noQuorum)
		if _, err := h.Engine.Put(t.Context(), req); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("%v, expected %s", err, oerr.Unavailable)
		}
		if _, err := h.Engine.HeadBucket(t.Context(), "nowhere"); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("%v, expected %s", err, oerr.Unavailable)
		}
		if _, err := h.Engine.HeadBucket(t.Context(), blobtest.Bucket); err != nil {
			t.Errorf("a bucket in the view: %v", err)
		}
	})
}
