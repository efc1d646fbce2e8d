package object

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// replaced formats drives again, gives group 0's next view the new incarnations, and has the span refuse what is older.
func (h *harness) replaced(epoch uint64, drives ...ident.Drive) {
	h.t.Helper()
	v := newEpoch(h.source.View(), epoch)
	v.Drives = maps.Clone(v.Drives)
	for _, d := range drives {
		next := *v.Drives[d]
		next.Incarnation++
		v.Drives[d] = &next
		h.nodes.Node(next.Node).Format(d)
	}
	h.source.SetNext(v)
	if _, err := h.router.Command(h.t.Context(), testBucket, &metadata.Command{Op: metadata.OpSetMinEpoch, MinEpoch: epoch}); err != nil {
		h.t.Error(err)
	}
}

// duringCommit runs f before the first commit is applied, outside of it.
func (h *harness) duringCommit(f func()) {
	var once sync.Once
	h.router.OnCommand(func(c *metadata.Command) error {
		if c.Op == metadata.OpPut || c.Op == metadata.OpPutPart {
			once.Do(f)
		}
		return nil
	})
}

func TestAPutDuringWhichADriveIsReplacedListsItsShardAsMissing(t *testing.T) {
	bothSizes(t, func(t *testing.T, size int) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		body := randomBody(1, size)
		h.duringCommit(func() { h.replaced(8, 3) })
		h.put("key", body)
		b := h.blob("key")
		for i := range b.Digests {
			if gone := h.ref(b, i).Drive == 3; gone != (b.Missing>>i&1 == 1) {
				t.Errorf("shard %d on drive %d: missing %#x", i, h.ref(b, i).Drive, b.Missing)
			}
		}
		if b.Epoch != 8 || h.pending() != 1 {
			t.Errorf("placed on map epoch %d with %d repair rows, expected 8 and one", b.Epoch, h.pending())
		}
		h.expect("key", body)
	})
}

func TestAPutDuringWhichTooManyDrivesAreReplacedFailsAndLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		h.duringCommit(func() { h.replaced(8, 2, 3) })
		if _, err := h.e.Put(t.Context(), h.request("key", randomBody(1, oneSlab))); !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("%v, expected %s", err, oerr.Unavailable)
		}
		h.expectNoKey("key")
		h.eventually("nothing is left", func() bool { return h.nodes.Shards() == 0 })
	})
}

// A shard that landed on a drive that was replaced since does not count: neither for who knows of it, nor for who does not.
func TestAnAcknowledgementOfADriveThatWasReplacedIsNotRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, known := range []bool{true, false} {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
			h.nodes.Node(3).SetDown(true)
			h.put("key", randomBody(1, oneSlab))
			h.nodes.Node(3).SetDown(false)
			b := h.blob("key")
			landed := make(chan []metadata.Landing, 16)
			h.router.AfterCommand(func(c *metadata.Command) error {
				if c.Op == metadata.OpLanded {
					landed <- c.Landings
				}
				return nil
			})
			late := map[ident.Drive]metadata.Landing{}
			for i := range b.Digests {
				r := h.ref(b, i)
				late[r.Drive] = metadata.Landing{Key: "key", Blob: b.ID, Index: uint8(i), Drive: r.Drive, Incarnation: 1, Digest: b.Digests[i]}
			}
			h.replaced(8, 3)
			if known {
				h.source.Sync(t.Context())
			}
			h.e.announce(h.source.View().Buckets[testBucket].ID, b.PG, late[3])
			h.e.announce(h.source.View().Buckets[testBucket].ID, b.PG, late[4]) // of a drive that is what it was
			var seen []ident.Drive
			for !slices.Contains(seen, 4) {
				select {
				case ls := <-landed:
					for _, l := range ls {
						seen = append(seen, l.Drive)
					}
				case <-time.After(10 * time.Second):
					t.Fatal("nothing was announced within 10 s")
				}
			}
			if slices.Contains(seen, 3) == known {
				t.Errorf("known %t: landings on drives %d were proposed", known, seen)
			}
			if now := h.blob("key"); now.Missing != b.Missing || h.pending() != 1 {
				t.Errorf("known %t: missing %#x with %d repair rows, expected %#x and one", known, now.Missing, h.pending(), b.Missing)
			}
		}
	})
}
