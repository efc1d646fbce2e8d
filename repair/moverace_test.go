package repair

import (
	"bytes"
	"context"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// reverseDuringDelete moves a shard from drive 4 to 5, holds back the delete on drive 4, and reverses the move. It
// returns that delete.
func (r *moveRig) reverseDuringDelete() shard.Ref {
	r.fill("key", 1, small)
	held := make(chan shard.Ref, 1)
	hold := func(ref shard.Ref) bool {
		r.delayed.Store(nil)
		r.begin(r.slotsOn(5, 4, cluster.MoveRevert))
		held <- ref
		return true
	}
	r.delayed.Store(&hold)
	r.drain(4, 5)
	return <-held
}

func (r *moveRig) deliver(ref shard.Ref) {
	ep, _ := r.Endpoint(ident.Node(ref.Drive), 0)
	ep.Delete(context.Background(), []shard.Ref{ref})
}

func TestALateDeleteCannotTakeTheLastCopyOfAReversedMove(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		late := r.reverseDuringDelete()
		r.done()
		r.deliver(late)
		r.whole("key0")
		if r.shardsOn(5) != 0 {
			t.Error("the first target kept its copy")
		}
	})
}

func TestAReversedMoveSurvivesARestartThatLosesTheFence(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		late := r.reverseDuringDelete()
		pass(deleteWindow - time.Second) // the delete has not expired yet
		r.restart(4)
		r.deliver(late)
		r.done()
	})
}

func TestATargetDeletesNothingOnceItsMoveHasChanged(t *testing.T) {
	for name, change := range map[string]func(r *moveRig){
		"reversed":    func(r *moveRig) { r.begin(r.slotsOn(5, 4, cluster.MoveRevert)) },
		"moved again": func(r *moveRig) { r.drain(5, 6) },
		"replaced": func(r *moveRig) {
			r.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 5, Incarnation: 2, UUID: ident.New()}})
			r.nodes.Node(5).Format(5)
			r.raise()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				r.fill("key", 40, small)
				r.nodes.SetFault(shardtest.Delay(time.Second/3, shardtest.OpRead))
				r.drain(4, 5)
				r.within(time.Minute, "one batch is done and another has begun", func() bool { return r.shardsOn(4) < 40 && r.shardsOn(4)+r.shardsOn(5) > 40 })
				before := r.shardsOn(4)
				r.set(cluster.SettingRebalance, cluster.RebalancePaused)
				change(r)
				pass(time.Minute)
				if r.shardsOn(4) != before {
					t.Errorf("the source went from %d to %d shards", before, r.shardsOn(4))
				}
				r.set(cluster.SettingRebalance, "")
				r.done()
				if r.nodes.Shards() != 40*profile22.N() {
					t.Errorf("%d shards for 40 objects", r.nodes.Shards())
				}
			})
		})
	}
}

func TestACopyThatLandsAfterItsMoveWasReversedIsSwept(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		r.once(5, shardtest.OpCommit, func(shard.Ref) { r.begin(r.slotsOn(5, 4, cluster.MoveRevert)) })
		r.drain(4, 5)
		r.done()
		if r.View().Drives[5].Sweep == 0 {
			t.Error("the first target is not swept")
		}
	})
}

func TestABlobThatIsCollectedDuringItsCopyLeavesNoShard(t *testing.T) {
	for name, at := range map[string]struct {
		node ident.Node
		op   shardtest.Op
	}{"before the read": {4, shardtest.OpRead}, "before the write": {5, shardtest.OpCreate}} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				r.config.GarbageGrace = 0
				r.restart(1)
				r.put("key", small)
				r.once(at.node, at.op, func(shard.Ref) {
					r.delete("key")
					for r.garbage() > 0 {
						retry.Pause(context.Background(), time.Second)
					}
				})
				r.drain(4, 5)
				r.clean()
				if r.events.text() != "" {
					t.Errorf("events: %s", r.events.text())
				}
			})
		})
	}
}

func TestGarbageLeavesTheSourcesAndStaysReadableForItsReaders(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.config.GarbageGrace = 2 * time.Minute // longer than the moves take
		r.restart(1)
		body := r.put("read", 3<<20)
		r.put("unread", small)
		o := r.open("read")
		r.delete("read")
		r.delete("unread")
		r.begin(r.slotsOn(2, 5, cluster.MoveDrain), r.slotsOn(3, 6, cluster.MoveDrain), r.slotsOn(4, 7, cluster.MoveDrain))
		r.done()
		for node, want := range map[ident.Node]int{2: 0, 3: 0, 4: 0, 5: 1, 6: 1, 7: 1} {
			if r.shardsOn(node) != want {
				t.Errorf("%d shards on node %d, expected %d", r.shardsOn(node), node, want)
			}
		}
		r.finishRead(o, body)
		r.within(5*time.Minute, "the garbage is collected", func() bool {
			pass(time.Minute)
			return r.garbage() == 0
		})
		r.clean()
	})
}

func TestAnUploadThatCompletesDuringItsMoveKeepsItsParts(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		ctx := context.Background()
		id, err := r.e.CreateUpload(ctx, &object.CreateUploadRequest{Bucket: testBucket, Key: "key"})
		complete := &object.CompleteRequest{Bucket: testBucket, Key: "key", UploadID: id,
			Seal: func(*metadata.Upload, []metadata.Part) (object.Sealed, error) { return object.Sealed{ETag: "all"}, nil }}
		body := bytes.Repeat([]byte("part"), small/4)
		for n := 1; n <= 5 && err == nil; n++ {
			_, err = r.e.PutPart(ctx, &object.PutPartRequest{Bucket: testBucket, Key: "key", UploadID: id, Number: n, Body: object.Body{
				Reader: bytes.NewReader(body), Length: small, Seal: func() (object.Sealed, error) { return object.Sealed{ETag: "part"}, nil }}})
			if n < 5 { // the last part becomes garbage
				complete.Parts = append(complete.Parts, metadata.CompletePart{Number: uint16(n), ETag: "part"})
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		r.once(5, shardtest.OpStat, func(shard.Ref) {
			if _, err := r.e.Complete(ctx, complete); err != nil {
				t.Error(err)
			}
		})
		r.drain(4, 5)
		r.done()
		for _, part := range r.version("key").Parts {
			for i := range part.Blob.Digests {
				if !r.has(part.Blob, i) {
					t.Errorf("part %d lacks shard %d", part.Number, i)
				}
			}
		}
		r.expect("key", bytes.Repeat(body, 4))
		if r.shardsOn(4) != 0 {
			t.Errorf("%d shards on the source", r.shardsOn(4))
		}
	})
}
