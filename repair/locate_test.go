package repair

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestChecksLookForAShardOnAllHolders(t *testing.T) {
	type scene struct {
		*harness
		b   *metadata.Blob
		mem *shardtest.Mem // the source
		old shard.Ref
	}
	carry := func(s scene) {
		s.copyToTarget(s.b, 0)
		s.mem.Drop(s.old)
	}
	for name, c := range map[string]struct {
		prepare  func(s scene)
		state    shard.State
		onSource bool
	}{
		"not moved yet":  {func(s scene) { s.startMove(s.b, 0) }, shard.StateOK, true},
		"on both":        {func(s scene) { s.copyToTarget(s.b, 0) }, shard.StateOK, false},
		"moved":          {carry, shard.StateOK, false},
		"the map is old": {func(s scene) { s.hideFromLocalView(func() { carry(s) }) }, shard.StateOK, false},
		"the source is bad": {func(s scene) {
			s.startMove(s.b, 0)
			s.mem.Corrupt(s.old, 3)
		}, shard.StateCorrupt, true},
		"the source is off": {func(s scene) {
			s.startMove(s.b, 0)
			s.mem.SetDown(true)
		}, shard.StateUnknown, true},
		"nowhere": {func(s scene) {
			s.startMove(s.b, 0)
			s.mem.Drop(s.old)
		}, shard.StateMissing, false},
		"the map is unknown": {func(s scene) {
			s.startMove(s.b, 0)
			s.mem.Drop(s.old)
			s.source.FailSync(oerr.E("test", oerr.Unavailable, nil))
		}, shard.StateUnknown, false},
		"it moves during the search": {func(s scene) {
			data, _ := s.mem.Data(s.old)
			s.startMove(s.b, 0)
			s.mem.SetFault(func(context.Context, shardtest.Call) error {
				s.write(s.b, 0, data)
				s.mem.Drop(s.old)
				return nil
			})
		}, shard.StateOK, false},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{spare: 1, config: everyMinute}, func(h *harness) {
				h.put("key", 20<<10)
				b := h.blob("key")
				old, want := h.ref(b, 0), h.spare(b)
				if c.onSource {
					want = old.Drive
				}
				h.source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{1: {ID: 1}} })
				c.prepare(scene{h, b, h.mem(b, 0), old})
				if at := h.w.Locate(h.t.Context(), &metadata.BlobRef{Blob: *b}, 0); at.State != c.state || at.Drive.ID != want {
					t.Fatalf("%s on drive %d (%v), expected %s on drive %d", at.State, at.Drive.ID, at.Err, c.state, want)
				}
				bad := c.state == shard.StateMissing || c.state == shard.StateCorrupt
				h.run()
				pass(10 * time.Second)
				if h.w.Metrics.BadShards.Load() > 0 != bad {
					t.Errorf("the scrub found %d bad shards", h.w.Metrics.BadShards.Load())
				}
				h.stop()
				sum, err := h.w.Inventory(h.t.Context(), h.ref(b, 0).Drive, func(Tally) {})
				if err != nil || sum.Checked != 1 || sum.Bad != 0 || sum.Unknown > 0 != (c.state == shard.StateUnknown) {
					t.Errorf("inventory after repair: %+v, %v", sum, err)
				}
			})
		})
	}
}

func TestARepairDoesNotLandOnADriveThatLostItsSlot(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.report("key", 0)
		var moved atomic.Bool
		h.mem(b, 0).SetFault(func(context.Context, shardtest.Call) error { // the shard is there, and the drive will say so
			if !moved.Swap(true) {
				h.startMove(b, 0)
			}
			return nil
		})
		h.run()
		h.within(time.Minute, "the row is gone", h.repaired)
		h.whole("key")
	})
}
