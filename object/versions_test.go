package object_test

import (
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

func TestReadingANullVersionNeedsNoGroup0(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0)
		h.Source.FailSync(oerr.Errorf("test", oerr.Unavailable, "no quorum"))
		open := func(key string) (*object.Object, error) {
			return h.Engine.OpenVersion(t.Context(), blobtest.Bucket, key, metadata.VersionID{Null: true},
				true, metadata.PartSelection{})
		}
		command := func(c *metadata.Command) {
			if _, err := h.Router.Command(t.Context(), blobtest.Bucket, c); err != nil {
				t.Fatal(err)
			}
		}
		null := h.Put("key", []byte("null")).Version.ID
		expectNull := func(when string) {
			o, err := open("key")
			if err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			o.Close()
			if o.ID != null {
				t.Errorf("%s: opened version %s, want %s", when, o.ID, null)
			}
		}
		expectNull("without versioning")
		if _, err := open("missing"); !oerr.Is(err, oerr.NoSuchVersion) {
			t.Errorf("a missing key: %v", err)
		}
		command(&metadata.Command{Op: metadata.OpConfigure, Setting: metadata.EnableLock})
		h.Put("key", []byte("newer"))
		expectNull("under a newer version")
		command(&metadata.Command{Op: metadata.OpDelete, Key: "key"})
		expectNull("under a delete marker")
	})
}

func deleteVersion(h *blobtest.Harness, id metadata.VersionID) error {
	req := &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "key", Version: id}
	return errorOf(h.Engine.DeleteVersion(h.T.Context(), req))
}

func TestDeletingAVersionRemovesThatVersionOnly(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Must(h.Engine.ConfigureBucket(t.Context(), blobtest.Bucket, metadata.EnableLock, metadata.BucketSettings{}))
	h.Put("key", []byte("first"))
	second := h.Put("key", []byte("other")).Version

	h.Router.OnCommand(func(*metadata.Command) error { return errNoLeader })
	h.ExpectError(oerr.Unavailable, deleteVersion(h, second.VersionID()))
	h.Router.OnCommand(func(*metadata.Command) error { return nil })
	h.Must(deleteVersion(h, second.VersionID()))
	h.Expect("key", []byte("first"))
}

func TestWithoutVersioningOnlyTheNullVersionNamesAnObject(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	body := []byte("body")
	h.Put("key", body)
	other := metadata.Version{ID: ident.New(), Seq: 7, Versioned: true}
	h.Must(deleteVersion(h, other.VersionID()))
	h.Expect("key", body)
	h.Must(deleteVersion(h, metadata.VersionID{Null: true}))
	h.ExpectNoKey("key")
}
