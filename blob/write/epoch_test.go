package write_test

import (
	"sync"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// duringCommit runs f before the first commit is applied, outside of it.
func duringCommit(h *blobtest.Harness, f func()) {
	var once sync.Once
	h.Router.OnCommand(func(c *metadata.Command) error {
		if c.Op == metadata.OpPut || c.Op == metadata.OpPutPart {
			once.Do(f)
		}
		return nil
	})
}

func TestAPutDuringWhichADriveIsReplacedListsItsShardAsMissing(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, size)
		duringCommit(h, func() { h.ReplaceDrives(8, 3) })
		h.Put("key", body)
		b := h.Blob("key")
		for i := range b.Digests {
			if gone := h.Ref(b, i).Drive == 3; gone != (b.Missing>>i&1 == 1) {
				t.Errorf("shard %d on drive %d: missing %#x", i, h.Ref(b, i).Drive, b.Missing)
			}
		}
		if b.Epoch != 8 || h.RepairRows() != 1 {
			t.Errorf("placed on map epoch %d with %d repair rows, expected 8 and one", b.Epoch, h.RepairRows())
		}
		h.Expect("key", body)
	})
}

func TestAPutDuringWhichTooManyDrivesAreReplacedFailsAndLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		duringCommit(h, func() { h.ReplaceDrives(8, 2, 3) })
		if _, err := h.Engine.Put(t.Context(), h.Request("key", blobtest.RandomBody(1, blobtest.OneSlab))); !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("%v, expected %s", err, oerr.Unavailable)
		}
		h.ExpectNoKey("key")
		h.Eventually("nothing is left", func() bool { return h.Nodes.Shards() == 0 })
	})
}
