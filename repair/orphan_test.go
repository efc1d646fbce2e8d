package repair

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/router"
)

// seal seals the span of the test's bucket, which must be empty. Its group answers NoSuchBucket from then on.
func (h *harness) seal() {
	h.t.Helper()
	if _, err := h.router.CommandByID(context.Background(), h.bucket(), &metadata.Command{Op: metadata.OpSealSpan}); err != nil {
		h.t.Fatal(err)
	}
}

func withoutBuckets(v *cluster.View) { v.Buckets, v.ByID = nil, nil }

// misrouted sends queries by bucket ID to a group that does not hold the bucket's span.
type misrouted struct{ router.API }

func (r misrouted) QueryByID(ctx context.Context, _ ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	return r.API.QueryByID(ctx, ident.New(), q)
}

func everyMinute(c *Config) { c.VerifyInterval = time.Minute }

func TestNoSuchBucketDeletesNothingUnlessGroupZeroConfirmsIt(t *testing.T) {
	for name, prepare := range map[string]func(h *harness){
		"group 0 has the bucket": func(*harness) {},
		"only the local view lacks the bucket": func(h *harness) {
			current := h.source.View()
			h.source.Edit(withoutBuckets)
			h.source.SetNext(current)
		},
		"group 0 has no quorum": func(h *harness) {
			h.source.Edit(withoutBuckets)
			h.source.FailSync(oerr.E("test", oerr.Unavailable, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{config: everyMinute}, func(h *harness) {
				h.put("key", 20<<10)
				h.w.deps.Router = misrouted{h.pages}
				prepare(h)
				h.run()
				pass(time.Hour)
				if n := h.nodes.Shards(); n != 4 {
					t.Errorf("%d of a live object's 4 shards are left", n)
				}
			})
		})
	}
}

func TestTheGraceOfAMissingBucketRestartsWhenItIsSeenAgain(t *testing.T) {
	inBubble(t, options{config: everyMinute}, func(h *harness) {
		h.orphaned("key")
		h.seal()
		present := h.source.View()
		h.source.Edit(withoutBuckets)
		h.run()
		pass(10 * time.Minute)
		h.source.Set(present)
		pass(10 * time.Minute)
		h.source.Edit(withoutBuckets)
		pass(14 * time.Minute)
		if h.nodes.Node(1).Shards() != 1 {
			t.Fatal("the shard was removed before a whole grace period had passed")
		}
		h.within(6*time.Minute, "the shard is gone", func() bool { return h.nodes.Node(1).Shards() == 0 })
	})
}

func TestTheOrphansOfADeletedBucketGoWhileANodeIsDown(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyInterval = time.Hour }}, func(h *harness) {
		h.orphaned("key")
		h.seal()
		h.source.Edit(withoutBuckets)
		h.connect().fail(3, oerr.Unavailable)
		h.dead.Store(ident.Node(3), true)
		h.run()
		pass(3 * time.Hour)
		if h.nodes.Node(1).Shards() != 0 {
			t.Error("the orphan is still there")
		}
	})
}

// expectAfterOrphanPass runs one pass over the worker's drive, and checks how many shards it leaves.
func (h *harness) expectAfterOrphanPass(shards int) {
	h.t.Helper()
	self := h.w.cfg.Self
	h.w.deps.Cursors = memoryCursors() // start from the first shard
	h.w.newOrphanPass(ident.Drive(self), 0).round(h.t.Context())
	if n := h.nodes.Node(self).Shards(); n != shards {
		h.t.Fatalf("the pass left %d shards, expected %d", n, shards)
	}
}

// failCommands makes the commands of one kind fail before they are applied.
func (h *harness) failCommands(op metadata.Op) (undo func()) {
	h.router.OnCommand(func(c *metadata.Command) error {
		if c.Op == op {
			return oerr.E("test", oerr.Unavailable, nil)
		}
		return nil
	})
	return func() { h.router.OnCommand(func(*metadata.Command) error { return nil }) }
}

func TestAnOrphanStaysUntilEveryCheckHasPassed(t *testing.T) {
	for name, hinder := range map[string]func(h *harness) (undo func()){
		"the lookup fails": func(h *harness) func() {
			h.pages.fail(metadata.QueryBlobRows, oerr.Unavailable)
			return h.pages.heal
		},
		"abandoning fails": func(h *harness) func() { return h.failCommands(metadata.OpAbandon) },
		"a recovery opens after abandoning": func(h *harness) func() {
			open := sync.OnceFunc(func() { h.setRecovering(true) })
			h.router.AfterCommand(func(*metadata.Command) error {
				h.hideFromLocalView(open)
				return nil
			})
			return func() { h.setRecovering(false) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{}, func(h *harness) {
				h.orphaned("key")
				pass(time.Minute) // the writer has ended
				undo := hinder(h)
				h.expectAfterOrphanPass(1)
				undo()
				h.expectAfterOrphanPass(0)
			})
		})
	}
}

func TestAReaderOfADeletedBucketSurvivesAShortOutageOfItsNode(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.GarbageGrace = 0 }}, func(h *harness) {
		net := h.connect()
		want := h.put("key", small)
		o := h.open("key")
		h.delete("key")
		h.seal()
		h.source.Edit(withoutBuckets)
		net.fail(gateway, oerr.Unavailable)
		time.AfterFunc(silenceLimit/2, net.errs.Clear)
		h.expectAfterOrphanPass(1)
		h.finishRead(o, want)
		h.expectAfterOrphanPass(0)
	})
}

func TestTheOrphanPassesOfAllDrivesShareARateButSweepsDoNot(t *testing.T) {
	const shards, drives = 20, 288
	inBubble(t, options{}, func(h *harness) {
		for i := range shards {
			h.put(fmt.Sprint("key", i), small)
		}
		h.source.Edit(func(v *cluster.View) {
			for id := ident.Drive(100); len(v.Drives) < drives; id++ {
				v.Drives[id] = &cluster.Drive{ID: id, Node: 2}
			}
		})
		for every, want := range map[time.Duration]time.Duration{
			orphansEvery: shards * drives * time.Second / maxOrphanLookups,
			0:            0,
		} {
			began := time.Now()
			h.w.newOrphanPass(ident.Drive(h.w.cfg.Self), every).scan(h.t.Context(), "test", 0)
			if took := time.Since(began); took != want {
				t.Errorf("a pass with an interval of %s took %s, expected %s", every, took, want)
			}
		}
	})
}
