package repair

import (
	"cmp"
	"context"
	"sync"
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

// scanQueries returns the queries that must all succeed before a move or a retirement may end.
func scanQueries() map[string]metadata.QueryOp {
	return map[string]metadata.QueryOp{
		"spans":   metadata.QuerySpans,
		"blobs":   metadata.QueryPGBlobs,
		"garbage": metadata.QueryGarbage,
	}
}

// laggingMap is one node's connection to group 0.
type laggingMap struct {
	cluster.Source
	stale atomic.Pointer[cluster.View]
	cut   atomic.Bool // Sync fails
}

// withLaggingMap restarts a node with a laggingMap.
func (r *moveRig) withLaggingMap(node ident.Node) *laggingMap {
	m := &laggingMap{Source: r}
	r.change = func(d *Deps) { d.Source = m }
	r.restart(node)
	r.change = nil
	return m
}

// lag hides all further changes until the node calls Sync.
func (m *laggingMap) lag() { m.stale.Store(m.Source.View()) }

func (m *laggingMap) View() *cluster.View { return cmp.Or(m.stale.Load(), m.Source.View()) }

func (m *laggingMap) Sync(ctx context.Context) (*cluster.View, error) {
	if m.cut.Load() {
		return nil, oerr.Errorf("test", oerr.Unavailable, "group 0 has no quorum")
	}
	m.stale.Store(nil)
	return m.Source.Sync(ctx)
}

// drainWaits expects that the drain of drive 4 stays unfinished, with this many shards left there.
func (r *moveRig) drainWaits(shards int) {
	r.t.Helper()
	pass(10 * time.Second)
	if r.moving() == 0 || r.shardsOn(4) != shards {
		r.t.Fatalf("%d moves and %d shards on the source, expected some and %d", r.moving(), r.shardsOn(4), shards)
	}
}

func TestAMoveDoesNotTakeAFailedQueryForAnEmptyGroup(t *testing.T) {
	for name, op := range scanQueries() {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				r.pages.fail(op, oerr.Unavailable)
				r.drain(4, 5)
				r.drainWaits(0)
				r.pages.heal()
				r.clean()
			})
		})
	}
}

func TestAMoveKeepsTheOldCopyUntilItIsSafeToDelete(t *testing.T) {
	cutOff := func(node ident.Node) func(*moveRig) func() {
		return func(r *moveRig) func() {
			m := r.withLaggingMap(node)
			m.cut.Store(true)
			return func() { m.cut.Store(false) }
		}
	}
	for name, hinder := range map[string]func(r *moveRig) (undo func()){
		"the leader cannot read the map": cutOff(1),
		"the target cannot read the map": cutOff(5),
		"the target cannot fence its drive": func(r *moveRig) func() {
			r.workers[5].Load().deps.FenceDeletes = func(ident.Drive, uint64) error {
				return oerr.E("test", oerr.Unavailable, nil)
			}
			return func() { r.restart(5) }
		},
		"another node gets the request": func(r *moveRig) func() {
			target := r.workers[5].Load()
			r.workers[5].Store(&rigWorker{handlers: r.workers[6].Load().handlers, stop: target.stop})
			return func() { r.workers[5].Store(target) }
		},
		"the target has not heard that its drive is out": func(r *moveRig) func() {
			m := r.withLaggingMap(5)
			r.once(5, shardtest.OpCommit, func(shard.Ref) {
				m.lag()
				r.markOut(5)
			})
			return func() {
				r.exec(cluster.Command{Op: cluster.OpDriveHealth, Drives: []cluster.Drive{{ID: 5, Incarnation: 1}}})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				r.fill("key", 1, small)
				undo := hinder(r)
				r.drain(4, 5)
				r.drainWaits(1)
				undo()
				r.done()
			})
		})
	}
}

func TestAMoveReplacesABadCopyThatIsAlreadyOnItsTarget(t *testing.T) {
	for name, write := range map[string]func(r *moveRig, b *metadata.Blob, slot int, data []byte){
		"other bytes with good checksums": func(r *moveRig, b *metadata.Blob, slot int, data []byte) {
			r.write(b, slot, make([]byte, len(data)))
		},
		"a corrupt block": func(r *moveRig, b *metadata.Blob, slot int, data []byte) {
			r.write(b, slot, data)
			r.mem(b, slot).Corrupt(r.ref(b, slot), 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				r.fill("key", 1, small)
				old := r.refOn("key0", 4)
				data, _ := r.nodes.Node(4).Data(old)
				r.workers[1].Load().stop()
				r.drain(4, 5)
				write(r, r.blob("key0"), int(old.Index), data)
				r.restart(1)
				r.clean()
			})
		})
	}
}

// Without a source to delete, the next try does not read the new copy again.
func TestARebuiltCopyThatDoesNotReadBackIsRepaired(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		r.once(5, shardtest.OpCommit, func(shard.Ref) {
			r.once(5, shardtest.OpStat, func(ref shard.Ref) { r.nodes.Node(5).Corrupt(ref, 0) })
		})
		r.setDown(4, true)
		r.drain(4, 5)
		r.within(time.Minute, "the move and the repair end", func() bool { return r.moving() == 0 && r.repaired() })
		r.whole("key0")
	})
}

func TestAMoveEndsWithoutALostShardOnlyOnceThatIsRecorded(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.put("lost", small)
		for d := ident.Drive(2); d <= 4; d++ {
			r.nodes.Node(ident.Node(d)).Drop(r.refOn("lost", d))
		}
		record := r.failCommands(metadata.OpReportBad)
		r.drain(4, 5)
		r.drainWaits(0)
		record()
		r.done()
		if r.blob("lost").Missing&(1<<r.refOn("lost", 5).Index) == 0 {
			t.Error("the lost shard has no repair row")
		}
	})
}

func TestANewCopyStaysIfItsBlobCannotBeLookedUp(t *testing.T) {
	for _, kind := range []oerr.Kind{oerr.Unavailable, oerr.NoSuchBucket} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.fill("key", 1, small)
			r.put("read", small)
			defer r.open("read").Close()
			r.delete("read")
			r.pages.fail(metadata.QueryBlobRows, kind)
			r.pages.fail(metadata.QueryReferenced, kind)
			r.drain(4, 5)
			r.done()
			if n := r.shardsOn(5); n != 2 {
				t.Errorf("%s: the target has %d of 2 shards", kind, n)
			}
		})
	}
}

func TestABlobIsNotTakenForDeletedBecauseTheLocalMapLacksItsBucket(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", small)
		b := &metadata.BlobRef{Blob: *h.blob("key"), Bucket: h.bucket(), Key: "key", Version: h.version("key").ID}
		h.source.Edit(withoutBuckets)
		if h.w.superseded(h.t.Context(), b) {
			t.Error("a live blob counts as deleted")
		}
		h.pages.fail(metadata.QueryBlobRows, oerr.NoSuchBucket)
		if !h.w.superseded(h.t.Context(), b) {
			t.Error("the blob counts as live although its group lacks the bucket too")
		}
	})
}

func TestGarbageMovesWhileItsReadersAreUnknown(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		want := r.put("read", small)
		o := r.open("read")
		r.delete("read")
		r.onLeaseQuestion(1, func() error { return oerr.E("test", oerr.Unavailable, nil) })
		for d := ident.Drive(2); d <= 4; d++ {
			r.drain(d, d+3)
		}
		r.done()
		r.finishRead(o, want)
	})
}

func TestAMoveReadsTheMapAgainBeforeItDeletesGarbage(t *testing.T) {
	for _, cut := range []bool{false, true} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.put("deleted", small)
			r.delete("deleted")
			m := r.withLaggingMap(1)
			r.onLeaseQuestion(2, sync.OnceValue(func() error {
				m.lag()
				m.cut.Store(cut)
				r.set(cluster.SettingRecovery, "open")
				return nil
			}))
			r.drain(4, 5)
			pass(5 * time.Second)
			m.cut.Store(false)
			r.done()
			if r.shardsOn(4) != 1 {
				t.Error("the shard was deleted during a recovery")
			}
			r.set(cluster.SettingRecovery, "")
			r.within(time.Minute, "the source is swept", func() bool { return r.shardsOn(4) == 0 })
		})
	}
}

func TestTheNewCopyOfADeletedBlobStaysDuringARecovery(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.put("key", small)
		r.set(cluster.SettingRecovery, "open")
		r.once(5, shardtest.OpCommit, func(shard.Ref) { r.delete("key") })
		r.drain(4, 5)
		r.done()
		if r.shardsOn(5) != 1 || r.View().Drives[5].Sweep == 0 {
			t.Errorf("%d shards on the target, sweep %d", r.shardsOn(5), r.View().Drives[5].Sweep)
		}
	})
}

// A recovery can bring back rows that lie before a pass's position.
func TestARecoveryRestartsTheScanOfAMove(t *testing.T) {
	for _, full := range []bool{false, true} { // a full target takes the move out of its pass
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.fill("key", 8, small)
			var first atomic.Pointer[ident.ID]
			var sent atomic.Int64
			interrupt := sync.OnceFunc(func() {
				r.set(cluster.SettingRecovery, "open")
				r.nodes.Node(5).SetFull(5, full)
			})
			r.onCall.Store(new(func(_ ident.Node, shards []moveShard) {
				first.CompareAndSwap(nil, &shards[0].Blob.ID)
				if shards[0].Blob.ID == *first.Load() {
					sent.Add(1)
				} else {
					interrupt()
				}
			}))
			r.drain(4, 5)
			pass(5 * time.Second)
			r.nodes.Node(5).SetFull(5, false)
			r.done()
			if sent.Load() < 2 {
				t.Errorf("with a full target %t, the first row was not read again", full)
			}
		})
	}
}
