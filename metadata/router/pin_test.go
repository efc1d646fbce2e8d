package router

import (
	"testing"

	"objstore/internal/edge/bucketpin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestARequestNeverReachesANewBucketOfThePinnedName(t *testing.T) {
	view := viewWith(ident.ID{2}, 1)
	r := newRouter(&source{view: view}, nil) // a call to any node would panic
	for name := range view.Buckets {
		ctx := &bucketpin.Context{Context: t.Context()}
		bucketpin.Pin(ctx, name, ident.ID{1})
		if _, err := r.Command(ctx, name, deleteCmd()); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("command: got %v, want Unavailable", err)
		}
		if _, err := r.Query(ctx, name, &metadata.Query{Op: metadata.QueryGet, Key: "k"}); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("query: got %v, want Unavailable", err)
		}
	}
}
