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
	"objstore/object/objecttest"
)

func (h *harness) setRecovering(on bool) {
	h.source.Edit(func(v *cluster.View) {
		v.Setting = nil
		if on {
			v.Setting = map[string]string{cluster.SettingRecovery: "open"}
		}
	})
}

// hideFromLocalView makes a change that this node sees only after a Sync.
func (h *harness) hideFromLocalView(change func()) {
	old := h.source.View()
	change()
	h.source.SetNext(h.source.View())
	h.source.Set(old)
}

// spare returns a drive that is not in a blob's placement group.
func (h *harness) spare(b *metadata.Blob) ident.Drive {
	v := h.source.View()
	return v.PGs[b.PG].Drives[len(b.Digests)-1]%ident.Drive(len(v.Drives)) + 1
}

// startMove gives the slot of shard i to a spare drive.
func (h *harness) startMove(b *metadata.Blob, i int) {
	h.source.Set(objecttest.Moved(h.source.View(), b.PG, i, h.spare(b)))
}

func (h *harness) finishMove(b *metadata.Blob, i int) {
	h.source.Set(objecttest.Finished(h.source.View(), b.PG, i))
}

// copyToTarget starts a move of shard i and copies the shard. The old copy stays.
func (h *harness) copyToTarget(b *metadata.Blob, i int) {
	data, _ := h.mem(b, i).Data(h.ref(b, i))
	h.startMove(b, i)
	h.write(b, i, data)
}

func TestNothingIsDeletedDuringARecovery(t *testing.T) {
	for name, prepare := range map[string]func(h *harness){
		"garbage": func(h *harness) {
			h.put("key", 20<<10)
			h.delete("key")
		},
		"orphan": func(h *harness) { h.orphaned("key") },
		"gone bucket": func(h *harness) {
			h.orphaned("key")
			h.seal()
			h.source.Edit(withoutBuckets)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{config: everyMinute}, func(h *harness) {
				prepare(h)
				var commands atomic.Int64
				h.router.OnCommand(func(c *metadata.Command) error {
					if c.Op != metadata.OpIndexBlobs { // indexing deletes nothing
						commands.Add(1)
					}
					return nil
				})
				h.hideFromLocalView(func() { h.setRecovering(true) })
				h.run()
				pass(time.Hour)
				if h.nodes.Shards() != 4 || commands.Load() != 0 {
					t.Fatalf("%d of 4 shards are left after %d commands", h.nodes.Shards(), commands.Load())
				}
				h.setRecovering(false)
				pass(time.Hour)
				if h.nodes.Node(1).Shards() != 0 {
					t.Error("the shard is still there after the recovery")
				}
			})
		})
	}
}

// Cancelling a writer is a delete, which would remove the shard if it had just been sealed.
func TestAStuckWriterIsNotCancelledDuringARecovery(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.mem(b, 1).Drop(h.ref(b, 1))
		spec := h.spec(b, 1, 12<<10)
		spec.Repair = false
		if _, err := h.mem(b, 1).Create(h.t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		h.report("key", 1)
		h.setRecovering(true)
		h.run()
		pass(30 * time.Minute)
		if h.nodes.Writers() != 1 {
			t.Error("the writer was cancelled")
		}
		h.setRecovering(false)
		h.within(30*time.Minute, "the row is gone", h.repaired)
	})
}

func TestGarbageWaitsForGroupZero(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", 20<<10)
		h.delete("key")
		h.source.FailSync(oerr.E("test", oerr.Unavailable, nil))
		h.run()
		pass(time.Hour)
		if h.nodes.Shards() != 4 {
			t.Errorf("%d of 4 shards are left", h.nodes.Shards())
		}
	})
}

func TestGarbageIsDeletedOnAllHoldersOfTheCurrentMap(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.hideFromLocalView(func() { h.copyToTarget(b, 0) })
		h.delete("key")
		h.run()
		pass(20 * time.Minute)
		if h.nodes.Shards() != 0 || h.garbage() != 0 {
			t.Errorf("%d shards and %d rows are left", h.nodes.Shards(), h.garbage())
		}
	})
}

func TestADeadSourceKeepsAGarbageRowUntilItsMoveEnds(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.mem(b, 0).SetDown(true)
		h.startMove(b, 0)
		h.delete("key")
		h.run()
		pass(20 * time.Minute)
		if h.nodes.Shards() != 1 || h.garbage() != 1 {
			t.Fatalf("%d shards and %d rows, expected one of each", h.nodes.Shards(), h.garbage())
		}
		h.finishMove(b, 0)
		pass(5 * time.Minute)
		if h.garbage() != 0 {
			t.Error("the row is still there")
		}
	})
}

func TestARowWithoutPlacementWaitsOnlyForDrivesThatHoldData(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(v *cluster.View)
		rows int
	}{
		"it has slots": {func(*cluster.View) {}, 1},
		"it is out":    {func(v *cluster.View) { v.Drives[5].Out = true }, 0},
		"it has none":  {func(v *cluster.View) { v.PGs = v.PGs[:1] }, 0},
	} {
		for _, hinted := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				inBubble(t, options{spare: 1}, func(h *harness) {
					cmd := &metadata.Command{Op: metadata.OpAbandon, Key: "key", Blobs: []ident.ID{ident.New()}}
					if _, err := h.router.CommandByID(context.Background(), h.bucket(), cmd); err != nil {
						t.Fatal(err)
					}
					h.nodes.Node(5).SetDown(true)
					if hinted {
						h.dead.Store(ident.Node(5), true)
					}
					h.source.Edit(c.edit)
					h.run()
					pass(20 * time.Minute)
					if h.garbage() != c.rows {
						t.Errorf("%d rows, expected %d", h.garbage(), c.rows)
					}
				})
			})
		}
	}
}
