package object_test

import (
	"context"
	"testing"

	"objstore/blob/blobtest"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/oerr"
)

type takenBuckets struct{ blobtest.NopBuckets }

func (takenBuckets) Create(context.Context, string, string) error {
	return oerr.E("test", oerr.BucketExists, nil)
}

func TestCreateBucketDoesNotReportADeletedBucketAsExisting(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
	h.Engine.Deps().Buckets = takenBuckets{}
	next := *h.Source.View()
	next.Buckets = map[string]*cluster.Bucket{blobtest.Bucket: {State: cluster.BucketDeleting},
		"active": {State: cluster.BucketActive}}
	h.Source.SetNext(&next) // this node has not yet heard of the deletion
	for name, want := range map[string]oerr.Kind{blobtest.Bucket: oerr.Unavailable, "gone": oerr.Unavailable, "active": oerr.BucketExists} {
		if err := h.Engine.CreateBucket(t.Context(), name, "owner"); !oerr.Is(err, want) || oerr.IsByClient(err) != (want == oerr.Unavailable) {
			t.Errorf("%s: %v, expected %s", name, err, want)
		}
	}
}
