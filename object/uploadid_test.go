package object_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object"
)

// uploadsOf pages through a key's uploads, and calls visit before it asks for the next page.
func uploadsOf(h *blobtest.Harness, key string, visit func(ident.ID)) (ids []ident.ID) {
	req := &object.ListUploadsRequest{Bucket: blobtest.Bucket, Prefix: key, Max: 3}
	for more := true; more; {
		page, err := h.Engine.ListUploads(h.T.Context(), req)
		h.Must(err)
		for _, u := range page.Uploads {
			if u.Key == key {
				ids = append(ids, u.ID)
				visit(u.ID)
			}
		}
		more = page.Truncated
		req.KeyMarker, req.UploadIDMarker = page.NextKey, page.NextID
	}
	return ids
}

func TestAKeysUploadsAreListedOldestFirst(t *testing.T) {
	for name, first := range map[string]func() ident.ID{
		"after an older upload":      func() ident.ID { return ident.New().WithTime(time.Now().Add(-time.Hour).UnixMilli()) },
		"after a node's fast clock":  func() ident.ID { return ident.New().WithTime(time.Now().Add(time.Hour).UnixMilli()) },
		"after release 0.6's upload": ident.New,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
				gateways := []*blobtest.Harness{h, secondGateway(h)}
				want := []ident.ID{first()}
				_, err := h.Router.Command(t.Context(), blobtest.Bucket,
					&metadata.Command{Op: metadata.OpCreateUpload, Key: "key", Upload: &metadata.Upload{ID: want[0], Key: "key"}})
				h.Must(err)
				for i := range 20 { // the clock stands still, but for one step
					if i == 15 {
						<-time.After(time.Second)
					}
					h.CreateUpload("key/longer")
					want = append(want, gateways[i%2].CreateUpload("key"))
				}
				// A program that cleans up aborts the upload that its next marker names.
				abort := func(id ident.ID) { h.Must(h.Engine.AbortUpload(t.Context(), blobtest.Bucket, "key", id)) }
				if got := uploadsOf(h, "key", abort); !slices.Equal(got, want) {
					t.Errorf("listed %v, want %v", got, want)
				}
				random := map[[10]byte]bool{}
				for _, id := range want {
					random[[10]byte(id[6:])] = true
				}
				if len(random) != len(want) {
					t.Errorf("IDs repeat their random part: %v", want)
				}
			})
		})
	}
}

func TestAnUploadIDCostsOneQueryAndIgnoresOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		for range 20 {
			h.CreateUpload("key/longer")
		}
		before := h.Router.Queries.Load()
		id := h.CreateUpload("key")
		if queries := h.Router.Queries.Load() - before; queries != 1 || id.UnixMS() != time.Now().UnixMilli() {
			t.Errorf("%d queries for %s at %x", queries, id, time.Now().UnixMilli())
		}
	})
}
