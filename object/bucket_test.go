package object

import (
	"context"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/oerr"
)

type takenBuckets struct{ nopBuckets }

func (takenBuckets) Create(context.Context, string, string) error {
	return oerr.E("test", oerr.BucketExists, nil)
}

func TestCreateBucketDoesNotReportADeletedBucketAsExisting(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
	h.e.d.Buckets = takenBuckets{}
	next := *h.source.View()
	next.Buckets = map[string]*cluster.Bucket{testBucket: {State: cluster.BucketDeleting}, "active": {State: cluster.BucketActive}}
	h.source.SetNext(&next) // this node has not yet heard of the deletion
	for name, want := range map[string]oerr.Kind{testBucket: oerr.Unavailable, "gone": oerr.Unavailable, "active": oerr.BucketExists} {
		if err := h.e.CreateBucket(t.Context(), name, "owner"); !oerr.Is(err, want) {
			t.Errorf("%s: %v, expected %s", name, err, want)
		}
	}
}
