package repair

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// A shard of crawlSpans spans, each of which takes crawl, outlasts the deadline of a move's call.
const (
	crawl      = callTimeout - time.Second
	crawlSpans = int(rebuildTimeout/crawl) + 2
)

func withAndWithoutTheHint(t *testing.T, f func(t *testing.T, hint bool)) {
	for _, hint := range []bool{true, false} {
		t.Run(fmt.Sprint("set aside ", hint), func(t *testing.T) { f(t, hint) })
	}
}

// slowDown delays each call of these kinds to a drive. With hint, the drive is also set aside.
func (h *harness) slowDown(d ident.Drive, by time.Duration, hint bool, ops ...shardtest.Op) {
	h.nodes.Node(ident.Node(d)).SetFault(shardtest.Delay(by, ops...))
	if hint {
		h.setAside.Store(uint32(d))
	}
}

func (h *harness) isSetAside(_ ident.Node, d ident.Drive) bool { return h.setAside.Load() == uint32(d) }

func (h *harness) readsOf(d ident.Drive) int {
	return h.nodes.Node(ident.Node(d)).Calls(shardtest.OpRead)
}

// expectAvoided expects no read of a drive that is set aside, and otherwise at most probes.
func (h *harness) expectAvoided(d ident.Drive, hint bool, probes int) {
	h.t.Helper()
	if n := h.readsOf(d); n > probes || (hint && n > 0) {
		h.t.Errorf("%d reads of the slow drive", n)
	}
}

func TestRepairAvoidsASlowDriveUntilItRecovers(t *testing.T) {
	withAndWithoutTheHint(t, func(t *testing.T, hint bool) {
		inBubble(t, options{}, func(h *harness) {
			h.put("key", fourSpans)
			b := h.blob("key")
			rebuild := func() {
				h.mem(b, 0).Drop(h.ref(b, 0))
				if _, _, err := h.rebuildOnce(b); err != nil {
					t.Fatal(err)
				}
			}
			slow := h.ref(b, 1).Drive
			h.slowDown(slow, time.Second, hint, shardtest.OpRead)
			rebuild()
			rebuild()
			h.expectAvoided(slow, hint, 1)

			h.nodes.SetFault(nil)
			h.setAside.Store(0)
			pass(time.Minute)
			before := h.readsOf(slow)
			rebuild()
			if n := h.readsOf(slow) - before; n != 4 {
				t.Errorf("the recovered drive served %d of 4 spans", n)
			}
		})
	})
}

func TestASlowDriveDoesNotHoldUpItsDrain(t *testing.T) {
	withAndWithoutTheHint(t, func(t *testing.T, hint bool) {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			const delay = 4 * time.Second
			r.pages.useFull()
			r.fill("large", 1, fourSpans)
			r.fill("small", 40, small)
			r.slowDown(4, delay, hint, shardtest.OpRead, shardtest.OpStat, shardtest.OpDelete)
			r.drain(4, 5)
			r.within(2*delay-time.Second, "the drain ends", func() bool { return r.moving() == 0 })
			r.expectAvoided(4, hint, r.config.Concurrency)
			r.done()
			r.nodes.SetFault(nil)
			r.within(30*time.Minute, "a sweep deletes the old copies", func() bool {
				pass(5 * time.Second)
				return r.shardsOn(4) == 0
			})
		})
	})
}

func TestASlowSourceIsNotAskedForShardsThatTheTargetHas(t *testing.T) {
	withAndWithoutTheHint(t, func(t *testing.T, hint bool) {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.pages.useFull()
			r.fill("key", 40, small)
			r.set(cluster.SettingRebalance, cluster.RebalancePaused)
			r.drain(4, 5)
			for key := range r.bodies {
				ref := r.refOn(key, 5)
				data, _ := r.nodes.Node(4).Data(shard.Ref{Drive: 4, Blob: ref.Blob, Index: ref.Index})
				r.write(r.blob(key), int(ref.Index), data)
			}
			r.slowDown(4, time.Second, hint, shardtest.OpStat)
			r.set(cluster.SettingRebalance, "")
			r.clean()
			if n := r.nodes.Node(4).Calls(shardtest.OpStat); n > r.config.Concurrency {
				t.Errorf("the slow drive was asked %d times", n)
			}
		})
	})
}

func TestMovesStillCopyWhenEveryDriveIsSlow(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		const shards = 60
		r.fill("key", shards, small)
		r.nodes.SetFault(shardtest.Delay(time.Second, shardtest.OpRead))
		r.drain(4, 5)
		r.clean()
		if n := r.readsOf(4); n < shards-2*r.config.Concurrency {
			t.Errorf("only %d of %d shards were copied", n, shards)
		}
	})
}

func TestRepairFinishesFromItsOnlySourceHoweverSlow(t *testing.T) {
	inBubble(t, options{profile: erasure.Profile{K: 1, M: 1}}, func(h *harness) {
		h.put("key", crawlSpans*read.RebuildSpan)
		b := h.blob("key")
		h.mem(b, 0).Drop(h.ref(b, 0))
		h.slowDown(h.ref(b, 1).Drive, crawl, true, shardtest.OpRead)
		if _, _, err := h.rebuildOnce(b); err != nil {
			t.Fatal(err)
		}
	})
}

//test:race-soak
func TestAMoveFinishesFromItsOnlySourceHoweverSlow(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 1, 2*crawlSpans*read.RebuildSpan)
		r.nodes.Node(2).SetDown(true)
		r.nodes.Node(3).SetDown(true)
		r.slowDown(4, crawl, true, shardtest.OpRead)
		r.drain(4, 5)
		r.within(2*rebuildTimeout, "the drain ends", func() bool { return r.moving() == 0 })
		if r.shardsOn(5) != 1 || r.readsOf(4) != crawlSpans || r.readsOf(1) > 1 {
			t.Errorf("%d shards moved, with %d reads of the source and %d of another drive",
				r.shardsOn(5), r.readsOf(4), r.readsOf(1))
		}
	})
}

func TestARebuildEndsWhenItsTargetHangs(t *testing.T) {
	for _, op := range []shardtest.Op{shardtest.OpCreate, shardtest.OpAppend, shardtest.OpCommit} {
		inBubble(t, options{}, func(h *harness) {
			h.put("key", small)
			b := h.blob("key")
			h.mem(b, 0).Drop(h.ref(b, 0))
			h.mem(b, 0).SetFault(shardtest.Hang(op))
			if _, _, err := h.rebuildOnce(b); !blob.IsDriveFault(err) {
				t.Errorf("%s hangs: %v", op, err)
			}
		})
	}
}

func TestReencodingDoesNotWaitForASlowDrive(t *testing.T) {
	withAndWithoutTheHint(t, func(t *testing.T, hint bool) {
		inRetireRig(t, rigOptions{}, func(r *retireRig) {
			r.pages.useFull()
			r.fill("key", 1, fourSpans)
			slow := r.ref(r.blob("key0"), 0).Drive
			r.slowDown(slow, crawl, hint, shardtest.OpRead)
			r.convert(profile21)
			r.within(crawl/2, "the blob is replaced", func() bool { return r.blob("key0").M == 1 })
			r.expectAvoided(slow, hint, 4)
		})
	})
}

func TestRebuildsDoNotChangeHowClientsSeeADrive(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", small)
		b := h.blob("key")
		hints := func() (all []string) { // what client requests are told of each drive
			for _, d := range slices.Sorted(maps.Keys(h.source.View().Drives)) {
				health := h.e.DriveHealth().Health(d)
				all = append(all, fmt.Sprint(health.Suspect(time.Now())))
				for _, class := range []blob.Class{blob.ClassShard, blob.ClassTail, blob.ClassRead} {
					all = append(all, health.Timeout(class, 0, time.Hour, time.Minute).String())
				}
			}
			return all
		}
		before := hints()
		h.nodes.SetFault(shardtest.Delay(time.Second, shardtest.OpRead))
		h.mem(b, 1).SetDown(true)
		for range 16 {
			h.mem(b, 0).Drop(h.ref(b, 0))
			_, _, err := h.rebuildOnce(b)
			if after := hints(); err != nil || !slices.Equal(before, after) {
				t.Fatalf("%v became %v: %v", before, after, err)
			}
		}
	})
}
