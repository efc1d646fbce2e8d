package repair

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// leftover is a blob whose shard 0 has moved away from the worker's node, which still has the old copy.
type leftover struct {
	*harness
	b        *metadata.Blob
	old, now shard.Ref
}

func withLeftover(t *testing.T, size int, f func(l *leftover)) {
	t.Helper()
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", size)
		l := &leftover{harness: h, b: h.blob("key")}
		l.old = h.ref(l.b, 0)
		h.w.cfg.Self = ident.Node(l.old.Drive)
		h.copyToTarget(l.b, 0)
		h.finishMove(l.b, 0)
		l.now = h.ref(l.b, 0)
		f(l)
	})
}

func (l *leftover) oldDrive() *shardtest.Mem { return l.nodes.Node(ident.Node(l.old.Drive)) }
func (l *leftover) target() *shardtest.Mem   { return l.nodes.Node(ident.Node(l.now.Drive)) }
func (l *leftover) gone() bool               { return l.oldDrive().Shards() == 0 }

func (l *leftover) requestSweep() {
	l.source.Edit(func(v *cluster.View) { v.Drives[l.old.Drive].Sweep++ })
}

func TestASweepDeletesAMisplacedShardOnceItsSlotHasAGoodCopy(t *testing.T) {
	for name, prepare := range map[string]func(l *leftover){
		"the target has it":      func(*leftover) {},
		"the target lost it":     func(l *leftover) { l.target().Drop(l.now) },
		"the target's is broken": func(l *leftover) { l.target().Corrupt(l.now, 7) },
		"both copies are bad": func(l *leftover) {
			l.target().Drop(l.now)
			l.oldDrive().Corrupt(l.old, 7)
		},
	} {
		for _, size := range []int{20 << 10, 3 << 20} {
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				withLeftover(t, size, func(l *leftover) {
					prepare(l)
					l.oldDrive().SetFault(func(_ context.Context, c shardtest.Call) error {
						if c.Op == shardtest.OpDelete && (!l.has(l.b, 0) || c.Ref.Epoch != l.now.Epoch) {
							t.Errorf("delete with map epoch %d; the target has a good copy: %t", c.Ref.Epoch, l.has(l.b, 0))
						}
						return nil
					})
					l.run()
					pass(time.Minute)
					if l.gone() {
						t.Fatal("deleted without a request")
					}
					l.requestSweep()
					l.within(20*time.Second, "the old copy is gone", l.gone)
					l.whole("key")
				})
			})
		}
	}
}

func TestADriveIsSweptWhenItsFenceEnds(t *testing.T) {
	withLeftover(t, 20<<10, func(l *leftover) {
		l.source.Edit(func(v *cluster.View) { v.Drives[l.old.Drive].State = cluster.DriveFenced })
		l.run()
		pass(time.Minute)
		l.source.Edit(func(v *cluster.View) { v.Drives[l.old.Drive].State = cluster.DriveActive })
		l.within(5*time.Second, "the old copy is gone", l.gone)
	})
}

func TestASweepDeletesMisplacedGarbage(t *testing.T) {
	withLeftover(t, 20<<10, func(l *leftover) {
		l.delete("key")
		l.target().SetDown(true)
		l.requestSweep()
		l.run()
		l.within(5*time.Second, "the old copy is gone", l.gone)
	})
}

func TestASweepKeepsAMisplacedShardUntilItIsSafeToDelete(t *testing.T) {
	edit := func(f func(l *leftover, v *cluster.View, on bool)) func(*leftover, bool) {
		return func(l *leftover, on bool) { l.source.Edit(func(v *cluster.View) { f(l, v, on) }) }
	}
	for name, hinder := range map[string]func(l *leftover, on bool){
		"the target is down": func(l *leftover, on bool) { l.target().SetDown(on) },
		"the target is out":  edit(func(l *leftover, v *cluster.View, on bool) { v.Drives[l.now.Drive].Out = on }),
		"a recovery is open": func(l *leftover, on bool) { l.setRecovering(on) },
		"the target is full": func(l *leftover, on bool) {
			l.target().Drop(l.now)
			l.target().SetFull(l.now.Drive, on)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeftover(t, 20<<10, func(l *leftover) {
				l.requestSweep()
				hinder(l, true)
				l.run()
				pass(10 * time.Minute)
				if l.gone() {
					t.Fatal("the old copy was deleted")
				}
				if n := l.oldDrive().Calls(shardtest.OpList); n > 30 {
					t.Errorf("%d listings in 10 minutes", n)
				}
				hinder(l, false)
				l.w.Kick()
				l.within(5*time.Second, "the old copy is gone", l.gone)
			})
		})
	}
}

func TestASweepKeepsAShardIfTheMapChangesDuringTheCheck(t *testing.T) {
	for name, change := range map[string]func(l *leftover){
		"the slot returns": func(l *leftover) {
			l.source.Set(objecttest.Moved(l.source.View(), l.b.PG, 0, l.old.Drive))
			l.finishMove(l.b, 0)
		},
		"the target goes out": func(l *leftover) { l.source.Edit(func(v *cluster.View) { v.Drives[l.now.Drive].Out = true }) },
		"a recovery opens":    func(l *leftover) { l.setRecovering(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withLeftover(t, 20<<10, func(l *leftover) {
				var changed atomic.Bool
				l.target().SetFault(func(context.Context, shardtest.Call) error {
					if !changed.Swap(true) {
						l.hideFromLocalView(func() { change(l) })
					}
					return nil
				})
				l.requestSweep()
				l.run()
				pass(time.Minute)
				if l.gone() || !changed.Load() {
					t.Errorf("deleted: %t, map changed: %t", l.gone(), changed.Load())
				}
			})
		})
	}
}

func TestTheOrphanPassFindsMisplacedShards(t *testing.T) {
	withLeftover(t, 20<<10, func(l *leftover) {
		l.run()
		pass(firstOrphans + time.Minute)
		if !l.gone() {
			t.Error("the misplaced shard remains")
		}
	})
}

func TestAFinishedSweepIsNotRepeatedAfterARestart(t *testing.T) {
	withLeftover(t, 20<<10, func(l *leftover) {
		l.requestSweep()
		l.run()
		pass(time.Minute)
		l.stop()
		lists := l.oldDrive().Calls(shardtest.OpList)
		l.w = New(l.w.cfg, l.w.deps)
		l.run()
		pass(time.Minute)
		if !l.gone() || l.oldDrive().Calls(shardtest.OpList) != lists {
			t.Fatalf("deleted: %t, %d listings after the restart", l.gone(), l.oldDrive().Calls(shardtest.OpList)-lists)
		}
		l.requestSweep()
		l.within(5*time.Second, "a new sweep", func() bool { return l.oldDrive().Calls(shardtest.OpList) > lists })
	})
}

func TestSweepsBackOffWhileMovesKeepAskingForThem(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		b, drive := &metadata.Blob{Digests: make([]uint64, 4)}, h.nodes.Node(1)
		request := func() { h.source.Edit(func(v *cluster.View) { v.Drives[1].Sweep++ }) }
		h.startMove(b, 0)
		h.run()
		for range 600 {
			request()
			pass(time.Second)
		}
		lists := drive.Calls(shardtest.OpList)
		if lists == 0 || lists > 12 {
			t.Errorf("%d sweeps in 10 minutes", lists)
		}
		h.finishMove(b, 0)
		request()
		h.within(5*time.Second, "the last sweep", func() bool { return drive.Calls(shardtest.OpList) > lists })
	})
}

func TestADriveWithoutSlotsEndsEmpty(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		b := h.orphaned("key").Version.Parts[0].Blob
		old := h.ref(b, 0).Drive
		h.w.cfg.Self = ident.Node(old)
		for _, pg := range h.source.View().PGs {
			for slot, d := range pg.Drives {
				other := &metadata.Blob{PG: pg.ID, Digests: b.Digests}
				if d == old {
					h.source.Set(objecttest.Moved(h.source.View(), other.PG, slot, 15-pg.Drives[0]-pg.Drives[1]-pg.Drives[2]-pg.Drives[3])) // the unused one of 1 to 5
					h.finishMove(other, slot)
				}
			}
		}
		h.source.Edit(func(v *cluster.View) { v.Drives[old].Sweep = 1 })
		writing := time.Now().Add(time.Minute)
		h.disown = func(context.Context, ident.Node, shard.WriterID, ident.ID) (bool, error) {
			return time.Now().After(writing), nil
		}
		h.run()
		h.within(3*time.Minute, "the drive is empty", func() bool { return h.nodes.Node(ident.Node(old)).Shards() == 0 })
	})
}

func TestAnOrphanIsPlacedInAGroupOfItsOwnProfile(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		info, err := h.mem(b, 0).Stat(context.Background(), h.ref(b, 0), false)
		if err != nil {
			t.Fatal(err)
		}
		h.startMove(b, 0)
		if got := placementOf(h.source.View(), &info); len(got) != 1 || got[0].PG != b.PG {
			t.Errorf("on a source: placed as %+v, expected group %d", got, b.PG)
		}
		h.source.Edit(func(v *cluster.View) {
			v.Profile = erasure.Profile{K: 3, M: 1}
			v.PGs = append(v.PGs, cluster.PG{ID: ident.PG(len(v.PGs)), Profile: v.Profile, Drives: []ident.Drive{info.Drive, 6, 7, 8}})
		})
		for _, info.Drive = range []ident.Drive{info.Drive, 9} {
			if got := placementOf(h.source.View(), &info); len(got) != 1 || h.source.View().PGs[got[0].PG].Profile != profile22 {
				t.Errorf("on drive %d: placed as %+v, expected a group of 2+2", info.Drive, got)
			}
		}
	})
}

func TestACopyOnADriveThatWasReplacedSinceItsCheckDoesNotCount(t *testing.T) {
	withLeftover(t, small, func(l *leftover) {
		l.target().SetFault(func(context.Context, shardtest.Call) error {
			l.source.Edit(func(v *cluster.View) { v.Drives[l.now.Drive].Incarnation = 2 })
			return nil
		})
		l.expectAfterOrphanPass(1)
		l.target().Format(l.now.Drive)
		l.expectAfterOrphanPass(0)
		l.whole("key")
	})
}

func TestACopyWithGoodChecksumsAndWrongBytesDoesNotCount(t *testing.T) {
	withLeftover(t, small, func(l *leftover) {
		l.target().Drop(l.now)
		l.write(l.b, 0, make([]byte, small/2))
		l.expectAfterOrphanPass(0)
		l.whole("key")
	})
}

func TestASweepDoesNotTrustItsLocalMap(t *testing.T) {
	for name, change := range map[string]func(l *leftover){
		"a recovery is open": func(l *leftover) { l.setRecovering(true) },
		"the slot of a deleted blob has returned": func(l *leftover) { // the blob may have readers
			l.delete("key")
			l.source.Set(objecttest.Moved(l.source.View(), l.b.PG, 0, l.old.Drive))
			l.finishMove(l.b, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeftover(t, small, func(l *leftover) {
				before := l.source.View()
				l.hideFromLocalView(func() { change(l) })
				l.expectAfterOrphanPass(1)
				l.source.Set(before)
				l.expectAfterOrphanPass(0)
			})
		})
	}
}
