package object_test

import (
	"testing"
	"time"

	"objstore/blob/blobtest"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/metadata"
	"objstore/object"
)

func TestWritesAreLoggedWithTheOriginOfTheirContext(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0)
	h.Source.Edit(func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 77} })
	h.Engine.Config().ChangeLogBytes = metadata.MinLogLimit
	origin := metadata.Origin{Caller: "alice"}
	ctx := object.WithOrigin(t.Context(), origin, 0)
	id, _, err := h.Engine.RenewWatch(ctx, blobtest.Bucket, metadata.CursorAdvance{Name: "n1"}, time.Minute)
	h.Must(err)
	log, err := h.Engine.ChangeLog(ctx, blobtest.Bucket)
	h.Must(err)
	if log.Subscribers[0].ID != id || log.BucketName != blobtest.Bucket || log.LimitBytes != metadata.MinLogLimit || log.RecoveryTime != 77 {
		t.Errorf("the log is %+v", log)
	}
	_, err = h.Engine.Put(ctx, &object.PutRequest{Bucket: blobtest.Bucket, Key: "k", Body: blobtest.BodyOf([]byte("x"))})
	h.Must(err)

	h.Must(errorOf(h.Engine.DeleteVersion(t.Context(), &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "k"})))
	got, _, err := h.Engine.Changes(ctx, &log, 0, 0)
	if err != nil || len(got) != 2 || got[0].Origin != origin || got[1].Origin != (metadata.Origin{}) {
		t.Errorf("logged %+v, %v", got, err)
	}
}
