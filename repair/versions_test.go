package repair

import (
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func (h *harness) enableVersioning() {
	h.t.Helper()
	h.command(&metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetVersioning, Settings: metadata.BucketSettings{Versioning: metadata.VersioningEnabled}})
}

func (h *harness) command(c *metadata.Command) {
	h.t.Helper()
	if _, err := h.router.Command(h.t.Context(), testBucket, c); err != nil {
		h.t.Fatal(err)
	}
}

func noncurrentKeys() []string { return []string{"overwritten", "overwritten", "deleted"} }

// noncurrent enables versioning and returns the blobs of a null version, an overwritten version and a version under a
// delete marker.
func (h *harness) noncurrent() (blobs []*metadata.Blob) {
	for _, key := range noncurrentKeys() {
		h.put(key, small+len(blobs))
		blobs = append(blobs, h.blob(key))
		h.enableVersioning()
	}
	h.put("overwritten", 0)
	h.delete("deleted")
	return blobs
}

func (h *harness) hasAll(blobs []*metadata.Blob) bool {
	for _, b := range blobs {
		for i := range b.Digests {
			if !h.has(b, i) {
				return false
			}
		}
	}
	return true
}

func withNoncurrent(t *testing.T, o options, f func(h *harness, blobs []*metadata.Blob)) {
	inBubble(t, o, func(h *harness) { f(h, h.noncurrent()) })
}

func TestTheScrubRepairsNoncurrentVersionsAndNothingCollectsThem(t *testing.T) {
	withNoncurrent(t, options{config: everyMinute}, func(h *harness, blobs []*metadata.Blob) {
		for _, b := range blobs {
			h.mem(b, 0).Drop(h.ref(b, 0))
		}
		h.run()
		h.within(5*time.Minute, "the shards are rebuilt", func() bool { return h.hasAll(blobs) })
		pass(time.Hour)
		if !h.hasAll(blobs) || h.w.Metrics.Rebuilt.Load() != int64(len(blobs)) {
			h.t.Errorf("%d shards are left after %d rebuilds", h.nodes.Shards(), h.w.Metrics.Rebuilt.Load())
		}
	})
}

func TestAnInventoryFindsTheMissingShardsOfNoncurrentVersions(t *testing.T) {
	withNoncurrent(t, options{}, func(h *harness, blobs []*metadata.Blob) {
		h.source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{1: {ID: 1}} })
		h.nodes.Node(1).Format(1)
		if _, err := h.w.Inventory(h.t.Context(), 1, func(Tally) {}); err != nil || h.count().Pending != int64(len(blobs)) {
			h.t.Errorf("%d repair rows, expected %d: %v", h.count().Pending, len(blobs), err)
		}
	})
}

func TestANoncurrentVersionWithTooFewShardsIsLost(t *testing.T) {
	withNoncurrent(t, options{}, func(h *harness, blobs []*metadata.Blob) {
		for n, b := range blobs {
			for i := range 3 {
				h.mem(b, i).Drop(h.ref(b, i))
			}
			h.command(&metadata.Command{Op: metadata.OpReportBad, Reports: []metadata.Report{{Key: noncurrentKeys()[n], Blob: b.ID}}})
		}
		h.run()
		h.within(5*time.Minute, "all shards are lost", func() bool { return h.count().Lost == int64(3*len(blobs)) })
	})
}

func TestNoncurrentVersionsMove(t *testing.T) {
	for name, reason := range map[string]cluster.MoveReason{"drain": cluster.MoveDrain, "rebuild": cluster.MoveRebuild} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				blobs := r.noncurrent()
				if reason == cluster.MoveRebuild {
					r.setDown(4, true)
					r.markOut(4)
				}
				r.begin(r.slotsOn(4, 5, reason))
				r.done()
				if !r.hasAll(blobs) || r.shardsOn(5) != len(blobs) {
					t.Errorf("the target has %d shards, expected %d", r.shardsOn(5), len(blobs))
				}
			})
		})
	}
}

func TestAVersionThatIsCollectedDuringItsCopyLeavesNoShard(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.config.GarbageGrace = 0
		r.restart(1)
		r.enableVersioning()
		r.put("key", small)
		id := r.version("key").VersionID()
		r.delete("key")
		r.once(5, shardtest.OpCreate, func(shard.Ref) {
			r.command(&metadata.Command{Op: metadata.OpDeleteVersion, Key: "key", Target: id})
			for r.garbage() > 0 {
				retry.Pause(r.t.Context(), time.Second)
			}
		})
		r.drain(4, 5)
		r.clean()
	})
}
