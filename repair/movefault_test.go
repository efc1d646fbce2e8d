package repair

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// refill empties a drive and runs its inventory. The leader must be stopped, so that the rows stay.
func (r *moveRig) refill(d ident.Drive) Tally {
	r.t.Helper()
	r.nodes.Node(ident.Node(d)).Format(d)
	r.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: d, Incarnation: 2, UUID: ident.New()}})
	r.raise()
	sum, err := r.workers[d].Load().Refill(r.t.Context(), d, 2, Place{}, func(Tally, Place) {})
	if err != nil {
		r.t.Fatal(err)
	}
	return sum
}

func TestARefillMakesRowsForEverySlotThatItsDriveHolds(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(r *moveRig)
		drive   ident.Drive
		rows    int64
	}{
		"the source of a rebuild": {func(r *moveRig) {
			r.markOut(4)
			r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		}, 4, 10},
		"the source of a drain": {func(r *moveRig) { r.drain(4, 5) }, 4, 10},
		"the source of two slots": {func(r *moveRig) {
			r.drain(4, 5)
			r.drain(3, 4)
			r.drain(4, 6)
			r.nodes.Node(3).Format(3)
			r.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 3, Incarnation: 2, UUID: ident.New()}})
		}, 4, 20},
		"the target of a rebuild": {func(r *moveRig) {
			r.setDown(4, true)
			r.markOut(4)
			r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		}, 5, 10},
	} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.fill("key", 10, small)
			r.workers[1].Load().stop()
			tc.prepare(r)
			if sum := r.refill(tc.drive); sum != (Tally{Checked: tc.rows, Bad: tc.rows}) || r.count().Pending != tc.rows {
				t.Errorf("%s: %+v and %d rows, expected %d", name, sum, r.count().Pending, tc.rows)
			}
		})
	}
}

func TestGarbageThatCannotMoveDoesNotFailARebuild(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.put("deleted", small)
		for d := range ident.Drive(3) {
			r.nodes.Node(ident.Node(d + 1)).Drop(r.refOn("deleted", d+1))
		}
		r.delete("deleted")
		r.onLeaseQuestion(7, func() error { return oerr.E("test", oerr.Unavailable, nil) })
		r.setDown(4, true)
		r.markOut(4)
		r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		r.done()
		if r.View().Drives[4].Sweep == 0 {
			t.Error("the source keeps the shard, but is not to be swept")
		}
	})
}

func TestGarbageIsNotCopiedBecauseANodeRestarts(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.put("deleted", small)
		r.delete("deleted")
		r.setDown(7, true)
		r.drain(4, 5)
		pass(silenceLimit / 2)
		r.setDown(7, false)
		r.done()
		if r.shardsOn(4) != 0 || r.shardsOn(5) != 0 {
			t.Errorf("%d shards on the source and %d on the target", r.shardsOn(4), r.shardsOn(5))
		}
	})
}

func TestAMoveResumesBeforeItsFirstFailure(t *testing.T) {
	for name, kind := range map[string]oerr.Kind{"failed": oerr.Busy, "dropped": oerr.DriveFull} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.fill("key", 60, small)
			a, _ := r.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryBlobs})
			first, later := a.Blobs[0].Blob, a.Blobs[1:] // the first step has one row
			bad := later[slices.IndexFunc(later, func(b metadata.BlobRef) bool { return b.Blob.PG == first.PG })].Blob
			var again atomic.Int64 // shards of the first step that were sent after the failure
			var failed atomic.Bool
			count := func(node ident.Node, shards []moveShard) {
				if node == 6 && failed.Load() && shards[0].Blob.ID == first.ID {
					again.Add(1)
				}
			}
			r.onCall.Store(&count)
			r.nodes.Node(6).SetFault(func(_ context.Context, c shardtest.Call) error {
				if c.Op == shardtest.OpCreate && c.Ref.Blob == bad.ID {
					retry.Pause(r.t.Context(), time.Millisecond) // the first step ends meanwhile
					failed.Store(true)
					return oerr.Errorf("test", kind, "no")
				}
				return nil
			})
			keep := func(ref shard.Ref) bool { return ref.Blob == first.ID && ref.Drive == 3 }
			r.delayed.Store(&keep)
			r.begin(r.slotsOn(4, 5, cluster.MoveDrain), r.slotsOn(3, 6, cluster.MoveDrain))
			pass(10 * time.Second)
			if r.moving() == 0 {
				t.Errorf("%s: the move ended without its shard", name)
			}
			if kind == oerr.DriveFull { // the next pass also has new moves, which need all rows
				r.set(cluster.SettingRebalance, cluster.RebalancePaused)
				r.drain(2, 7)
				pass(blob.HoldMax)
				r.set(cluster.SettingRebalance, "")
			}
			r.nodes.Node(6).SetFault(nil)
			r.done()
			if again.Load() != 0 || r.View().Drives[3].Sweep == 0 {
				t.Errorf("%s: %d batches were sent again; sweep %d", name, again.Load(), r.View().Drives[3].Sweep)
			}
		})
	}
}

func TestAMoveWaitsForAnotherWriterOfItsShard(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		b, slot := r.blob("key0"), int(r.refOn("key0", 4).Index)
		r.exec(cluster.Command{Op: cluster.OpStartMoves, Epoch: r.View().Epoch, Moves: r.slotsOn(4, 5, cluster.MoveDrain, b.PG)})
		w, err := r.nodes.Node(5).Create(r.t.Context(), r.spec(b, slot, small/2))
		if err != nil {
			t.Fatal(err)
		}
		r.raise()
		pass(moveTries * 10 * time.Second)
		if len(r.progress().Waiting) != 0 {
			t.Errorf("the move has failed: %v", r.progress().Waiting)
		}
		pass(2 * time.Minute)
		if len(r.progress().Waiting) != 1 {
			t.Errorf("a writer that never ends is not reported: %v", r.progress().Waiting)
		}
		w.Abort(context.Canceled)
		r.clean()
	})
}

func TestTheCheckOfAFailedSourceAsksItDespiteEarlierErrors(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 10, small)
		r.workers[1].Load().stop()
		r.markOut(4)
		r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		w := r.workers[4].Load()
		w.drives.Health(4).RecordResult(blob.Reads, oerr.Errorf("test", oerr.Unavailable, "the drive hung"))
		if sum, err := w.Inventory(r.t.Context(), 4, func(Tally) {}); err != nil || sum != (Tally{Checked: 10}) {
			t.Errorf("%+v, %v", sum, err)
		}
	})
}
