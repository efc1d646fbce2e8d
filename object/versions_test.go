package object

import (
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestReadingANullVersionNeedsNoGroup0(t *testing.T) {
	inBubble(t, "old view", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 1}, 0)
		h.source.Edit(func(v *cluster.View) { v.Format = format.Oldest })
		h.source.FailSync(oerr.Errorf("test", oerr.Unavailable, "no quorum"))
		open := func(key string) (*Object, error) {
			return h.e.OpenVersion(t.Context(), testBucket, key, metadata.VersionID{Null: true}, true, metadata.PartSelection{})
		}
		command := func(c *metadata.Command) {
			if _, err := h.router.Command(t.Context(), testBucket, c); err != nil {
				t.Fatal(err)
			}
		}
		null := h.put("key", []byte("null")).Version.ID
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
		if _, err := open("missing"); !oerr.Is(err, oerr.NoSuchKey) {
			t.Errorf("a missing key: %v", err)
		}
		command(&metadata.Command{Op: metadata.OpConfigure, Setting: metadata.EnableLock}) // through a node with a newer view
		h.put("key", []byte("newer"))
		expectNull("under a newer version")
		command(&metadata.Command{Op: metadata.OpDelete, Key: "key"})
		expectNull("under a delete marker")
	})
}
