package repair

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

const small = 16 << 10 // an object with shards of 8 KiB

func TestADrainCopiesFromItsSourceInOneScanForEachTarget(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("small", 20, small)
		r.fill("large", 1, 5<<20)
		var scans atomic.Int64
		r.router.AfterQuery(func(q *metadata.Query) {
			if q.Op == metadata.QueryPGBlobs {
				scans.Add(1)
			}
		})
		r.begin(r.slotsOn(4, 5, cluster.MoveDrain), r.slotsOn(3, 6, cluster.MoveDrain))
		r.clean()
		if n := r.nodes.Node(1).Calls(shardtest.OpRead) + r.nodes.Node(2).Calls(shardtest.OpRead); n != 0 || scans.Load() != 2 {
			t.Errorf("%d reads of other slots and %d scans, expected 0 and 2", n, scans.Load())
		}
		if m := &r.workers[5].Load().Metrics; m.MovedShards.Load() != 21 || m.MovedBytes.Load() != (20*small+5<<20)/2 {
			t.Errorf("counted %d shards and %d bytes", m.MovedShards.Load(), m.MovedBytes.Load())
		}
	})
}

func TestARebuildReadsEvenlyFromTheSurvivors(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 400, small)
		var reads [rigPGs][rigNodes + 1]atomic.Int64
		pgOf := map[ident.ID]ident.PG{}
		for key := range r.bodies {
			pgOf[r.blob(key).ID] = r.blob(key).PG
		}
		r.nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpRead {
				reads[pgOf[c.Ref.Blob]][c.Ref.Drive].Add(1)
			}
			return nil
		})
		r.setDown(4, true)
		r.markOut(4)
		began := time.Now()
		r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		r.done()
		if time.Since(began) > 2*roundInterval || r.View().Drives[4].Sweep == 0 {
			t.Errorf("took %s, and the dead drive has sweep %d", time.Since(began), r.View().Drives[4].Sweep)
		}
		for pg := range reads { // each survivor expects 67 reads, with a standard deviation under 8
			if least := min(reads[pg][1].Load(), reads[pg][2].Load(), reads[pg][3].Load()); least < 25 {
				t.Errorf("a survivor of PG %d served only %d reads", pg, least)
			}
		}
	})
}

func TestASourceThatHangsIsNotWaitedForAgainAndAgain(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 100, small)
		r.nodes.Node(4).SetFault(shardtest.Hang())
		began := time.Now()
		r.drain(4, 5)
		r.done()
		if time.Since(began) > 6*callTimeout { // 25 if every shard waited
			t.Errorf("took %s", time.Since(began))
		}
	})
}

func TestAMoveWaitsUntilSpansRefuseTheOldMap(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 3, small)
		r.exec(cluster.Command{Op: cluster.OpStartMoves, Epoch: r.View().Epoch, Moves: r.slotsOn(4, 5, cluster.MoveDrain)})
		pass(time.Minute)
		if r.moving() != rigPGs || r.shardsOn(5) != 0 || len(r.progress().Waiting) != 1 {
			t.Errorf("%d moves and %d shards on the target; %+v", r.moving(), r.shardsOn(5), r.progress())
		}
		r.raise()
		r.clean()
	})
}

func TestAnOldCopyStaysUntilTheNewOneReadsBack(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		target := r.nodes.Node(5)
		var mu sync.Mutex
		written := false
		target.SetFault(func(ctx context.Context, c shardtest.Call) error {
			// The move and repair both write here. Each commit gets an instant of its own, so that no
			// other call comes between its fault and its effect.
			err := shardtest.Delay(time.Nanosecond, shardtest.OpCommit)(ctx, c)
			mu.Lock()
			defer mu.Unlock()
			if written {
				target.Corrupt(c.Ref, 0)
			}
			written = c.Op == shardtest.OpCommit
			return err
		})
		r.drain(4, 5)
		pass(time.Minute)
		if r.shardsOn(4) != 1 || r.moving() != 1 {
			t.Errorf("%d shards on the source and %d moves, expected 1 and 1", r.shardsOn(4), r.moving())
		}
		target.SetFault(nil)
		r.within(10*time.Minute, "the repair row ends", r.repaired)
		r.clean()
	})
}

func TestACorruptSourceIsNotCopied(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, 5<<20)
		r.nodes.Node(4).Corrupt(r.refOn("key0", 4), 1<<20)
		r.drain(4, 5)
		r.clean()
	})
}

func TestAPauseStopsDrainsButNotRebuilds(t *testing.T) {
	inMoveRig(t, rigOptions{rate: small}, func(r *moveRig) {
		r.fill("key", 100, small)
		r.drain(4, 5)
		r.within(time.Minute, "the drain has begun", func() bool { return r.shardsOn(5) > 10 })
		r.set(cluster.SettingRebalance, cluster.RebalancePaused)
		pass(time.Second)
		moved := r.shardsOn(5)
		r.begin(r.slotsOn(3, 6, cluster.MoveRebuild))
		r.markOut(3)
		r.within(10*time.Minute, "the rebuild ends", func() bool { return r.moving() == rigPGs })
		if r.shardsOn(5) != moved || r.shardsOn(6) != 100 || r.shardsOn(3) != 0 {
			t.Errorf("drives 3, 5 and 6 have %d, %d and %d shards, expected 0, %d and 100", r.shardsOn(3), r.shardsOn(5), r.shardsOn(6), moved)
		}
		r.set(cluster.SettingRebalance, "")
		r.clean()
	})
}

func TestAPauseDoesNotStopAMoveThatARebuildMayWaitFor(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 20, small)
		r.set(cluster.SettingRebalance, cluster.RebalancePaused)
		r.drain(4, 5)
		r.markOut(3)
		r.within(time.Minute, "the drain ends", func() bool { return r.moving() == 0 })
	})
}

func TestLessRedundantDataPreemptsThePassesOfAllGroups(t *testing.T) {
	inMoveRig(t, rigOptions{groups: 2, rate: 8 * small}, func(r *moveRig) {
		// Group 2 has no blob of PG 0, which loses a drive.
		r.fill("1-", 100, small)
		r.fill("2-", 100, small)
		for key := range r.bodies {
			if key[0] == '2' && r.blob(key).PG == 0 {
				r.delete(key)
				delete(r.bodies, key)
			}
		}
		r.begin(r.slotsOn(4, 6, cluster.MoveBalance, 0))
		r.done()
		r.begin(r.slotsOn(4, 5, cluster.MoveBalance))
		r.within(time.Minute, "balancing has begun", func() bool { return r.shardsOn(5) > 10 })
		r.nodes.Node(7).SetFault(shardtest.Delay(5*time.Second, shardtest.OpCreate))
		r.markOut(6)
		r.begin(r.slotsOn(6, 7, cluster.MoveRebuild))
		pass(2 * batchStartTime)
		before := r.shardsOn(5)
		r.within(10*time.Minute, "the rebuild is nearly done", func() bool { return r.shardsOn(6) <= 4 })
		if r.shardsOn(5) != before || r.shardsOn(4) == 0 {
			t.Errorf("balancing went from %d to %d shards during the rebuild, and has %d left", before, r.shardsOn(5), r.shardsOn(4))
		}
		r.done()
	})
}

func TestAStuckMoveDoesNotHoldUpTheOthers(t *testing.T) {
	for reason, set := range map[string]func(r *moveRig, stuck bool){
		"drive 6 is full":         func(r *moveRig, stuck bool) { r.nodes.Node(6).SetFull(6, stuck) },
		"node 6 is down":          func(r *moveRig, stuck bool) { r.setDown(6, stuck) },
		"drive 6 does not answer": func(r *moveRig, stuck bool) { r.nodes.Node(6).SetDriveDown(6, stuck) },
		"drive 6 does not": func(r *moveRig, stuck bool) {
			r.nodes.Node(6).SetFault(nil)
			if stuck {
				r.nodes.Node(6).SetFault(shardtest.Hang())
			}
		},
	} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.fill("key", 60, small)
			set(r, true)
			r.begin(r.slotsOn(3, 6, cluster.MoveDrain), r.slotsOn(4, 5, cluster.MoveDrain))
			r.within(2*callTimeout, "the other moves end", func() bool { return r.moving() == rigPGs })
			pass(time.Minute)
			if r.shardsOn(3) != 60 || r.moving() != rigPGs || !slices.ContainsFunc(r.progress().Waiting, func(s string) bool { return strings.HasPrefix(s, reason) }) {
				t.Errorf("%s: %d shards on the source, %d moves, %+v", reason, r.shardsOn(3), r.moving(), r.progress())
			}
			set(r, false)
			r.clean()
		})
	}
}

func TestAnUnreadableBlobBlocksOnlyItsMoveAndALostOneNone(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 40, small)
		r.put("lost", small)
		for d := range ident.Drive(3) {
			r.nodes.Node(ident.Node(d + 1)).Drop(r.refOn("lost", d+1))
		}
		slot := r.refOn("lost", 4).Index
		r.setDown(4, true)
		r.markOut(4)
		r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		pass(5 * time.Minute)
		if r.moving() != 1 || r.shardsOn(5) != 40 || r.blob("lost").Missing&(1<<slot) != 0 {
			t.Errorf("while the source may come back: %d moves, %d shards moved, missing %#x", r.moving(), r.shardsOn(5), r.blob("lost").Missing)
		}
		r.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 4, Incarnation: 1, State: cluster.DriveRemoved}})
		r.done()
		if r.blob("lost").Missing&(1<<slot) == 0 {
			t.Error("the lost shard has no repair row")
		}
	})
}

func TestARestartedLeaderResumesOnlyTheMovesThatHadNoFailure(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 40, small)
		var mu sync.Mutex
		sent := map[ident.Node]map[ident.ID]int{5: {}, 6: {}, 7: {}}
		count := func(node ident.Node, shards []moveShard) {
			mu.Lock()
			defer mu.Unlock()
			for _, s := range shards {
				sent[node][s.Blob.ID]++
			}
		}
		r.onCall.Store(&count)
		a, _ := r.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryBlobs, Max: 1})
		bad := a.Blobs[0].Blob.ID // it fails on node 6
		r.nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpCreate && c.Ref.Drive == 6 && c.Ref.Blob == bad {
				return oerr.Errorf("test", oerr.Busy, "too many writers")
			}
			return shardtest.Delay(100*time.Millisecond, shardtest.OpCommit)(ctx, c)
		})
		r.begin(r.slotsOn(4, 5, cluster.MoveDrain), r.slotsOn(3, 6, cluster.MoveDrain))
		r.within(time.Minute, "the first step has ended", func() bool { return r.shardsOn(5) > 10 })
		r.workers[1].Load().stop()
		r.nodes.SetFault(nil)
		r.begin(r.slotsOn(2, 7, cluster.MoveDrain)) // the cursor was not made for these
		r.restart(1)
		r.done()
		if sent[5][bad] != 1 {
			t.Errorf("the first blob was sent %d times for a move without failures", sent[5][bad])
		}
	})
}

func TestACursorFromBeforeARecoveryIsNotResumed(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.workers[1].Load().stop()
		r.drain(4, 5)
		g, v := r.workers[1].Load().mover.newGroup(groupTarget{1, 5}), *r.View()
		class, moves := g.due(&v)
		p := g.newPass(&v, class, moves)
		p.after = []byte("half-way")
		p.saveLocked()
		if after := g.newPass(&v, class, moves).after; string(after) != "half-way" {
			t.Fatalf("the pass resumes at %q", after)
		}
		v.Recovery = &cluster.Recovery{Began: 1} // it has ended by now
		if after := g.newPass(&v, class, moves).after; len(after) > 0 {
			t.Errorf("after a recovery the pass resumes at %q", after)
		}
	})
}

func TestMovesDeleteNothingDuringARecovery(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 10, small)
		r.put("deleted", small)
		r.delete("deleted")
		r.set(cluster.SettingRecovery, "open")
		r.drain(4, 5)
		r.done()
		if r.shardsOn(4) != 11 || r.View().Drives[4].Sweep == 0 {
			t.Errorf("%d shards on the source, sweep %d", r.shardsOn(4), r.View().Drives[4].Sweep)
		}
	})
}

func TestAShardThatIsMarkedMissingKeepsItsGoodCopy(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		r.workers[1].Load().stop()
		r.report("key0", int(r.refOn("key0", 4).Index))
		r.setDown(2, true)
		r.setDown(3, true) // so only a copy will do
		r.drain(4, 5)
		r.restart(1)
		r.within(time.Minute, "the repair row ends", r.repaired)
		r.clean()
	})
}

func TestRepairReadsTheSourcesOfOtherSlots(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		r.set(cluster.SettingRebalance, cluster.RebalancePaused)
		r.begin(r.slotsOn(4, 5, cluster.MoveDrain), r.slotsOn(3, 6, cluster.MoveDrain))
		ref := r.refOn("key0", 2)
		r.nodes.Node(2).Drop(ref)
		r.setDown(3, true)
		r.setDown(4, true)
		r.report("key0", int(ref.Index))
		pass(time.Minute)
		if r.count().Lost != 0 {
			t.Error("the shard is lost although two holders did not answer")
		}
		r.setDown(4, false)
		r.within(10*time.Minute, "the repair row ends", r.repaired)
	})
}

func TestAShardIsNotLostBecauseRepairHasAnOldMap(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, small)
		old := r.View()
		r.begin(r.slotsOn(4, 5, cluster.MoveDrain), r.slotsOn(3, 6, cluster.MoveDrain))
		r.done()
		ref := r.refOn("key0", 2)
		r.nodes.Node(2).Drop(ref)
		lagging := objecttest.NewSource(profile22, rigNodes)
		lagging.Set(old)
		lagging.SetNext(r.View())
		r.change = func(d *Deps) { d.Source = lagging }
		r.workers[1].Load().stop()
		r.report("key0", int(ref.Index))
		r.restart(1)
		r.within(time.Hour, "the repair rows end", r.repaired)
		r.whole("key0")
		if r.events.count("shard_lost") != 0 {
			t.Errorf("events: %s", r.events.text())
		}
	})
}

func TestAFailedFinishIsRepeatedWithoutAnotherScan(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("key", 10, small)
		r.drain(4, 5)
		var tries, calls atomic.Int64
		refuse := func(*cluster.Command) error {
			if tries.Add(1) < 3 {
				return oerr.Errorf("test", oerr.Unavailable, "no quorum")
			}
			return nil
		}
		count := func(ident.Node, []moveShard) { calls.Add(1) }
		r.onExec.Store(&refuse)
		r.onCall.Store(&count)
		r.clean()
		if calls.Load() > 1 {
			t.Errorf("%d batches, expected one", calls.Load())
		}
	})
}

func TestTheRateLimitsTargetsAndSources(t *testing.T) {
	const objects, rate = 100, 16 << 10
	const bytes = objects * small / 2 // on each drive
	for name, tc := range map[string]struct {
		start func(r *moveRig)
		read  int
	}{
		"copy": {func(r *moveRig) { r.drain(4, 5) }, bytes},
		"rebuild": {func(r *moveRig) {
			r.pages.useFull()
			r.setDown(4, true)
			r.drain(4, 5)
		}, 2 * bytes},
		"one source for two targets": {func(r *moveRig) {
			r.begin(r.slotsOn(4, 5, cluster.MoveDrain, 0, 1), r.slotsOn(4, 6, cluster.MoveDrain, 2, 3))
		}, bytes},
	} {
		inMoveRig(t, rigOptions{rate: rate}, func(r *moveRig) {
			r.fill("key", objects, small)
			began := time.Now()
			tc.start(r)
			r.done()
			if took, want := time.Since(began), time.Duration(tc.read/rate)*time.Second; took < want*3/4 || took > 2*want {
				t.Errorf("%s took %s, expected about %s", name, took, want)
			}
		})
	}
}

func TestTheRateAndAPauseApplyWithinALargeShard(t *testing.T) {
	inMoveRig(t, rigOptions{rate: read.RebuildSpan}, func(r *moveRig) {
		r.fill("key", 1, 2*8*read.RebuildSpan)
		r.drain(4, 5)
		pass(3 * time.Second)
		r.set(cluster.SettingRebalance, cluster.RebalancePaused)
		pass(time.Minute)
		if r.shardsOn(5) != 0 || r.nodes.Node(4).Calls(shardtest.OpRead) > 4 || r.nodes.Writers() != 0 {
			t.Errorf("%d shards moved with %d reads; %d writers", r.shardsOn(5), r.nodes.Node(4).Calls(shardtest.OpRead), r.nodes.Writers())
		}
		r.set(cluster.SettingRebalance, "")
		r.clean()
	})
}

func TestProgressHasATotalARateAndTheProfiles(t *testing.T) {
	inMoveRig(t, rigOptions{rate: small, groups: 2}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("1-", 60, small)
		r.fill("2-", 40, small)
		if p := r.progress(); !p.Counted || p.TotalBytes != 0 || p.Profiles != nil {
			t.Errorf("without moves: %+v", p)
		}
		r.drain(4, 5)
		for done := int64(0); r.moving() > 0; pass(time.Second) {
			p := r.progress()
			if !p.Counted || (r.moving() > 0 && (p.TotalBytes != 100*small/2 || p.DoneBytes < done || p.DoneBytes > int64(r.shardsOn(5))*small/2)) {
				t.Fatalf("after %d bytes, with %d shards moved: %+v", done, r.shardsOn(5), p)
			}
			if done = p.DoneBytes; done > 50*small/2 && (p.BytesPerSecond < small/2 || p.BytesPerSecond > 2*small) {
				t.Errorf("%d bytes per second, expected about %d", p.BytesPerSecond, small)
			}
		}
		other := erasure.Profile{K: 1, M: 1}
		r.exec(cluster.Command{Op: cluster.OpAddPGs, PGs: []cluster.PG{{ID: rigPGs, Set: rigPGs, Profile: other, Drives: []ident.Drive{6, 7}}}})
		r.exec(cluster.Command{Op: cluster.OpSetProfile, Profile: other})
		r.put("new", small)
		pass(2 * minCountLife)
		if have, want := r.progress().Profiles, []ProfileUsage{{other, 1, small}, {profile22, 100, 100 * small}}; !slices.Equal(have, want) {
			t.Errorf("profiles %+v, expected %+v", have, want)
		}
		r.setDown(1, true)
		if p := r.progress(); p.Counted || len(p.Waiting) != 2 {
			t.Errorf("without the leader: %+v", p)
		}
	})
}

func FuzzMoveRequest(f *testing.F) {
	blob := metadata.Blob{ID: ident.ID{1}, K: 2, M: 1, CellSize: shard.BlockSize, Size: small, Digests: []uint64{1, 2, 3}}
	f.Add(encodeMoveRequest(1, nil))
	f.Add(encodeMoveRequest(3, []moveShard{{BlobRef: metadata.BlobRef{Blob: blob, Key: "key"}, slot: 2, epoch: 9, garbage: true}}))
	f.Add(encodeMoveRequest(3, []moveShard{{BlobRef: metadata.BlobRef{Blob: blob}, slot: 3}}))
	f.Add([]byte(`{"results":[{"state":1}],"unclean":[4]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if reply, err := decodeMoveReply(data, 1); err == nil && len(reply.Results) != 1 {
			t.Fatalf("%d results for one shard", len(reply.Results))
		}
		group, shards, err := decodeMoveRequest(data)
		if err != nil {
			return
		}
		again, back, err := decodeMoveRequest(encodeMoveRequest(group, shards))
		if err != nil || again != group || !slices.EqualFunc(shards, back, func(a, b moveShard) bool {
			return a.move() == b.move() && a.garbage == b.garbage && a.length() == b.length() && a.Blob.Digests[a.slot] == b.Blob.Digests[b.slot]
		}) {
			t.Fatalf("the request changed when it was encoded again: %v", err)
		}
	})
}
