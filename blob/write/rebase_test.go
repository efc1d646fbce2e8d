package write_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard/shardtest"
)

// beforeCommits calls f before each of the first n commits, with the blob. The commit is then refused for its epoch, and
// the next Sync brings the view that f returned.
func beforeCommits(h *blobtest.Harness, n int, f func(v *cluster.View, b *metadata.Blob) *cluster.View) {
	h.Router.OnCommand(func(c *metadata.Command) error {
		if n == 0 || (c.Op != metadata.OpPut && c.Op != metadata.OpPutPart) {
			return nil
		}
		n--
		part := c.Part
		if part == nil {
			part = &c.Version.Parts[0]
		}
		v := f(h.Source.View(), part.Blob)
		h.Source.SetNext(v)
		_, err := h.Router.Command(h.T.Context(), blobtest.Bucket,
			&metadata.Command{Op: metadata.OpSetMinEpoch, MinEpoch: v.Epoch})
		return err
	})
}

func moveAllSlots(v *cluster.View, b *metadata.Blob) *cluster.View {
	for i := range b.Digests {
		v = blobtest.MoveSlot(v, b, i)
	}
	return v
}

func TestAPutFollowsSlotsThatMoveBeforeItsCommit(t *testing.T) {
	for _, rounds := range []int{1, 4} { // every second round moves the slots back
		blobtest.BothSizes(t, func(t *testing.T, size int) {
			h, body := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 3), blobtest.RandomBody(1, size)
			beforeCommits(h, rounds, moveAllSlots)
			h.Put("key", body)
			h.ExpectShards("key", 0)
			h.Expect("key", body)
		})
	}
}

func TestAPartFollowsSlotsThatMoveBeforeItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 3)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		id := h.CreateUpload("key")
		beforeCommits(h, 1, moveAllSlots)
		if _, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, h.PutPart("key", id, 1, body))); err != nil {
			t.Fatal(err)
		}
		h.ExpectShards("key", 0)
		h.Expect("key", body)
	})
}

func TestAPutGivesUpWhenEpochsKeepRising(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 3)
		beforeCommits(h, 100, moveAllSlots)
		if _, err := h.Engine.Put(t.Context(), h.Request("key", blobtest.RandomBody(1, blobtest.OneSlab))); !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("%v, expected %s", err, oerr.Unavailable)
		}
		h.Eventually("nothing is left", func() bool { return h.Nodes.Shards() == 0 })
	})
}

func TestAMovedShardThatCannotBeCopiedIsMissing(t *testing.T) {
	for name, harm := range map[string]func(h *blobtest.Harness, b *metadata.Blob){
		"corrupt": func(h *blobtest.Harness, b *metadata.Blob) { h.Mem(b, 1).Corrupt(h.Ref(b, 1), 9) },
		"full target": func(h *blobtest.Harness, b *metadata.Blob) {
			to := blobtest.OppositeDrive(h.Ref(b, 1).Drive, h.Source.View().Profile)
			h.Nodes.Node(ident.Node(to)).SetFull(to, true)
		},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 4)
			beforeCommits(h, 1, func(v *cluster.View, b *metadata.Blob) *cluster.View {
				harm(h, b)
				return moveAllSlots(v, b)
			})
			h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
			h.ExpectShards("key", 1<<1)
		})
	}
}

func TestALateShardIsNotLeftOnItsOldDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 4, blobtest.ShortTimeouts)
		h.Nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Ref.Index == 1 {
				return shardtest.Delay(100*time.Millisecond, shardtest.OpCreate)(ctx, c)
			}
			return nil
		})
		beforeCommits(h, 1, moveAllSlots)
		h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
		h.ExpectShards("key", 1<<1)
	})
}

func TestAShardIsNotCopiedToADriveThatMayStillDeleteIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 4)
		h.Nodes.SetFault(shardtest.Fail(oerr.DeadlineExceeded, shardtest.OpDelete))
		beforeCommits(h, 2, func(v *cluster.View, b *metadata.Blob) *cluster.View { return blobtest.MoveSlot(v, b, 1) })
		h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
		if b := h.Blob("key"); b.Missing != 1<<1 {
			t.Errorf("missing %#x, expected shard 1", b.Missing)
		}
	})
}

func TestAPutKeepsItsProfileWhenTheDefaultChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 3)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		release := occupySlabs(h)
		go func() {
			<-time.After(time.Second) // the put has its geometry and waits for memory
			h.Source.Edit(func(v *cluster.View) {
				v.Profile = erasure.Profile{K: 2, M: 2}
				v.PGs = append(v.PGs, cluster.PG{ID: ident.PG(len(v.PGs)), Profile: v.Profile, Drives: []ident.Drive{1, 2, 3, 4}})
			})
			release()
		}()
		h.Put("key", body)
		if b := h.Blob("key"); b.M != 1 || h.Source.View().Profile.M != 2 {
			t.Errorf("stored as %d+%d with default %s, expected 2+1 with default 2+2", b.K, b.M, h.Source.View().Profile)
		}
		h.Expect("key", body)
	})
}

// A move does not scan buckets that are newer than its map, so their blobs must not be placed on an older one.
func TestAPutUsesAMapAtLeastAsNewAsItsBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 3)
		next := objecttest.Moved(h.Source.View(), 0, 0, 4)
		h.Source.Edit(func(v *cluster.View) {
			v.Buckets = map[string]*cluster.Bucket{blobtest.Bucket: {ID: v.Buckets[blobtest.Bucket].ID,
				State: cluster.BucketCreating}}
		})
		h.Source.SetNext(next)
		h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
		if b := h.Blob("key"); b.Epoch != next.Epoch {
			t.Errorf("placed on map epoch %d, expected %d", b.Epoch, next.Epoch)
		}
	})
}

// A retirement may already have passed the key, and would then end the group under its blob.
func TestABlobIsNotCommittedToAPlacementGroupThatIsClosing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		beforeCommits(h, 1, func(v *cluster.View, b *metadata.Blob) *cluster.View {
			v = blobtest.NewEpoch(v, v.Epoch+1)
			v.PGs = slices.Clone(v.PGs)
			v.PGs[b.PG].State = cluster.PGClosing
			return v
		})
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		_, err := h.Engine.Put(t.Context(), h.Request("key", body))
		h.ExpectError(oerr.Unavailable, err)
		h.ExpectNoKey("key")
		h.Put("key", body)
		h.ExpectShards("key", 0)
	})
}

func TestABlobIsNotRebasedWhileAShardMayStillLandOnItsOldDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 4, blobtest.ShortTimeouts)
		stuck := make(chan struct{})
		defer close(stuck)
		h.Nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpCommit && c.Ref.Index == 1 {
				<-stuck // even after it is cancelled
			}
			return nil
		})
		beforeCommits(h, 1, moveAllSlots)
		_, err := h.Engine.Put(t.Context(), h.Request("key", blobtest.RandomBody(1, blobtest.OneSlab)))
		h.ExpectError(oerr.Unavailable, err)
		h.ExpectNoKey("key")
	})
}

func TestARebaseDeletesNoShardDuringARecovery(t *testing.T) {
	for recovery, want := range map[string]int{"": 4, "running": 8} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 4)
			h.Source.Edit(func(v *cluster.View) {
				v.Setting = map[string]string{cluster.SettingRecovery: recovery}
			})
			beforeCommits(h, 1, moveAllSlots)
			h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
			if n := h.Nodes.Shards(); n != want {
				t.Errorf("recovery %q: %d shards, expected %d", recovery, n, want)
			}
		})
	}
}
