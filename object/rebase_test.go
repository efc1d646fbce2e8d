package object

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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
func (h *harness) beforeCommits(n int, f func(v *cluster.View, b *metadata.Blob) *cluster.View) {
	h.router.OnCommand(func(c *metadata.Command) error {
		if n == 0 || (c.Op != metadata.OpPut && c.Op != metadata.OpPutPart) {
			return nil
		}
		n--
		part := c.Part
		if part == nil {
			part = &c.Version.Parts[0]
		}
		v := f(h.source.View(), part.Blob)
		h.source.SetNext(v)
		_, err := h.router.Command(h.t.Context(), testBucket, &metadata.Command{Op: metadata.OpSetMinEpoch, MinEpoch: v.Epoch})
		return err
	})
}

func moveSlot(v *cluster.View, b *metadata.Blob, slot int) *cluster.View {
	return objecttest.Finished(objecttest.Moved(v, b.PG, slot, across(v.PGs[b.PG].Drives[slot], v.Profile)), b.PG, slot)
}

func moveAllSlots(v *cluster.View, b *metadata.Blob) *cluster.View {
	for i := range b.Digests {
		v = moveSlot(v, b, i)
	}
	return v
}

// expectShards checks that a blob's shards are on their slots' drives, except the missing ones, and nowhere else.
func (h *harness) expectShards(key string, missing uint32) {
	h.t.Helper()
	<-time.After(time.Minute)
	b, n := h.blob(key), 0
	for i := range b.Digests {
		data, _ := h.mem(b, i).Data(h.ref(b, i))
		if (data == nil) != (missing>>i&1 == 1) {
			h.t.Errorf("shard %d has %d bytes on its drive, expected missing shards %#x", i, len(data), missing)
		}
		n += min(len(data), 1)
	}
	if b.Missing != missing || h.nodes.Shards() != n {
		h.t.Errorf("missing %#x with %d shards on all drives, expected %#x and %d", b.Missing, h.nodes.Shards(), missing, n)
	}
}

func TestAPutFollowsSlotsThatMoveBeforeItsCommit(t *testing.T) {
	for _, rounds := range []int{1, 4} { // every second round moves the slots back
		bothSizes(t, func(t *testing.T, size int) {
			h, body := newHarness(t, erasure.Profile{K: 2, M: 1}, 3), randomBody(1, size)
			h.beforeCommits(rounds, moveAllSlots)
			h.put("key", body)
			h.expectShards("key", 0)
			h.expect("key", body)
		})
	}
}

func TestAPartFollowsSlotsThatMoveBeforeItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, erasure.Profile{K: 2, M: 1}, 3), randomBody(1, oneSlab)
		id := h.createUpload("key")
		h.beforeCommits(1, moveAllSlots)
		if _, err := h.e.Complete(t.Context(), completeOf("key", id, h.putPart("key", id, 1, body))); err != nil {
			t.Fatal(err)
		}
		h.expectShards("key", 0)
		h.expect("key", body)
	})
}

func TestAPutGivesUpWhenEpochsKeepRising(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 1}, 3)
		h.beforeCommits(100, moveAllSlots)
		if _, err := h.e.Put(t.Context(), h.request("key", randomBody(1, oneSlab))); !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("%v, expected %s", err, oerr.Unavailable)
		}
		h.eventually("nothing is left", func() bool { return h.nodes.Shards() == 0 })
	})
}

func TestAMovedShardThatCannotBeCopiedIsMissing(t *testing.T) {
	for name, harm := range map[string]func(h *harness, b *metadata.Blob){
		"corrupt": func(h *harness, b *metadata.Blob) { h.mem(b, 1).Corrupt(h.ref(b, 1), 9) },
		"full target": func(h *harness, b *metadata.Blob) {
			to := across(h.ref(b, 1).Drive, h.source.View().Profile)
			h.nodes.Node(ident.Node(to)).SetFull(to, true)
		},
	} {
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 4)
			h.beforeCommits(1, func(v *cluster.View, b *metadata.Blob) *cluster.View {
				harm(h, b)
				return moveAllSlots(v, b)
			})
			h.put("key", randomBody(1, oneSlab))
			h.expectShards("key", 1<<1)
		})
	}
}

func TestALateShardIsNotLeftOnItsOldDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 4, impatient)
		h.nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Ref.Index == 1 {
				return shardtest.Delay(100*time.Millisecond, shardtest.OpCreate)(ctx, c)
			}
			return nil
		})
		h.beforeCommits(1, moveAllSlots)
		h.put("key", randomBody(1, oneSlab))
		h.expectShards("key", 1<<1)
	})
}

func TestAShardIsNotCopiedToADriveThatMayStillDeleteIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 4)
		h.nodes.SetFault(shardtest.Fail(oerr.DeadlineExceeded, shardtest.OpDelete))
		h.beforeCommits(2, func(v *cluster.View, b *metadata.Blob) *cluster.View { return moveSlot(v, b, 1) })
		h.put("key", randomBody(1, oneSlab))
		if b := h.blob("key"); b.Missing != 1<<1 {
			t.Errorf("missing %#x, expected shard 1", b.Missing)
		}
	})
}

func TestALateShardOfAMovedSlotDoesNotLand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 4, impatient)
		var late atomic.Bool
		h.nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpCommit && c.Ref.Index == 1 {
				defer late.Store(true)
				return shardtest.Delay(100*time.Millisecond)(ctx, c)
			}
			return nil
		})
		h.put("key", randomBody(1, oneSlab))
		h.source.Set(moveSlot(h.source.View(), h.blob("key"), 1))
		<-time.After(time.Minute)
		if b := h.blob("key"); !late.Load() || b.Missing != 1<<1 {
			t.Errorf("late: %t, missing %#x, expected shard 1", late.Load(), b.Missing)
		}
	})
}

func TestAPutKeepsItsProfileWhenTheDefaultChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, erasure.Profile{K: 2, M: 1}, 3), randomBody(1, oneSlab)
		release := h.occupySlabs()
		go func() {
			<-time.After(time.Second) // the put has its geometry and waits for memory
			h.source.Edit(func(v *cluster.View) {
				v.Profile = erasure.Profile{K: 2, M: 2}
				v.PGs = append(v.PGs, cluster.PG{ID: ident.PG(len(v.PGs)), Profile: v.Profile, Drives: []ident.Drive{1, 2, 3, 4}})
			})
			release()
		}()
		h.put("key", body)
		if b := h.blob("key"); b.M != 1 || h.source.View().Profile.M != 2 {
			t.Errorf("stored as %d+%d with default %s, expected 2+1 with default 2+2", b.K, b.M, h.source.View().Profile)
		}
		h.expect("key", body)
	})
}

// A move does not scan buckets that are newer than its map, so their blobs must not be placed on an older one.
func TestAPutUsesAMapAtLeastAsNewAsItsBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 1}, 3)
		next := objecttest.Moved(h.source.View(), 0, 0, 4)
		h.source.Edit(func(v *cluster.View) {
			v.Buckets = map[string]*cluster.Bucket{testBucket: {ID: v.Buckets[testBucket].ID, State: cluster.BucketCreating}}
		})
		h.source.SetNext(next)
		h.put("key", randomBody(1, oneSlab))
		if b := h.blob("key"); b.Epoch != next.Epoch {
			t.Errorf("placed on map epoch %d, expected %d", b.Epoch, next.Epoch)
		}
	})
}
