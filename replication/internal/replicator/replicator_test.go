package replicator

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/copier"
	"objstore/internal/base/retry"
	"objstore/metadata"
	dt "objstore/replication/internal/delivery/deliverytest"
)

func TestChangesOfAKeyShareOneRequestAndDeletionsMakeNone(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("in/")
		first := r.Put("in/key")
		r.Put("out/key")
		r.arrivesIn(2 * time.Second)
		dt.Expect(r.T, "fresh", r.takeOne().Fresh, true)

		r.control(metadata.PauseReplication)
		r.tag("in/key", first, metadata.Origin{})
		r.tag("in/key", first, metadata.Origin{})
		second, third := r.Put("in/key"), r.Put("in/key")
		r.tag("in/key", second, metadata.Origin{Replica: true})
		r.Pass(time.Minute)
		dt.Expect(r.T, "requests while paused", len(r.take()), 0)
		r.control(metadata.ResumeReplication)
		r.arrivesIn(2 * time.Second)
		q := r.takeOne()
		dt.Expect(r.T, "request", fmt.Sprint(q.Fresh, q.Changed, q.Relayed), fmt.Sprintf("false [%v] [%v]", first, second))
		dt.Expect(r.T, "newest in the history", q.History[2].ID, third.String())

		r.Do(&metadata.Command{Op: metadata.OpDeleteVersion, Key: "in/key", Target: first})
		r.Do(&metadata.Command{Op: metadata.OpDelete, Key: "in/key"}) // the rule leaves markers out
		r.arrivesIn(2 * time.Second)
		dt.Expect(r.T, "requests", len(r.take()), 0)
	})
}

func TestAnUnavailableDestinationHoldsTheCursorAndIsRechecked(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.behave(func(ctx context.Context, _ string, send func(int) error) error {
			_ = send(1)
			retry.Pause(ctx, 20*time.Second)
			return copier.ErrUnavailable
		})
		r.fill("key", 5)
		r.Pass(10 * time.Minute)
		dt.Expect(r.T, "cursor and retry rows", r.state().Cursor+r.state().Retries, 0)
		r.fail("", copier.ErrUnavailable)
		r.Pass(time.Minute)
		r.fail("", nil)
		r.take()
		r.arrivesIn(5 * time.Second)
		for _, q := range r.take() {
			dt.Expect(r.T, "fresh after a failure", q.Fresh, false)
		}
		r.Pass(time.Minute)
		dt.Expect(r.T, "rechecks", len(r.take()), 5)
	})
}

func TestAFailingKeyGetsARetryRowUntilItIsCopied(t *testing.T) {
	for err, reason := range map[error]metadata.RetryReason{errRefused: metadata.RetryRefused,
		copier.ErrConflict: metadata.RetryConflict, copier.ErrUnavailable: metadata.RetryRefused} {
		test(t, func(r *rig) {
			r.setRule("")
			r.fail("bad", err)
			bad := r.Put("bad")
			for i := range 20 {
				r.Put(fmt.Sprintf("good%02d", i))
				r.Pass(2 * time.Second)
			}
			dt.Expect(r.T, "cursor", r.state().Cursor, 21)
			dt.Expect(r.T, "status", r.status("bad", bad), metadata.ReplicationFailed)
			row := r.Ask(&metadata.Query{Op: metadata.QueryRetries, Max: 1}).Replication.Retries[0]
			dt.Expect(r.T, "row", fmt.Sprint(row.Reason, row.Error), fmt.Sprint(reason, err.Error()))
			r.Lead(2)
			r.Pass(5 * time.Minute)
			r.fail("", nil)
			r.arrivesIn(15 * time.Second)
		})
	}
}

//test:race-soak
func TestAFolderThatAProxyDropsDoesNotHoldUpTheKeysBehindIt(t *testing.T) {
	// Each count is more than a walk or the log's window has in progress.
	for walk, count := range map[bool]int{true: 50, false: 1030} {
		test(t, func(r *rig) {
			r.fail("big", errReset)
			if !walk {
				r.setRule("")
				r.Pass(2 * time.Second)
			}
			r.fill("big", count)
			small := r.Put("small")
			if walk {
				r.setRule("")
			}
			r.Pass(3 * time.Minute)
			dt.Expect(r.T, "status", r.status("small", small), metadata.ReplicationCompleted)
			dt.Expect(r.T, "retry rows", int(r.state().Retries), count)
			r.fail("", nil)
			r.arrivesIn(maxCostPause)
		})
	}
}

//test:race-soak
func TestTheCursorWaitsAtTheLimitOfRetryRows(t *testing.T) {
	test(t, func(r *rig) {
		const room = 600 // more than one command takes
		r.Lead(0)
		r.setRule("")
		for n := 0; n < metadata.MaxRetries-room; {
			p := metadata.ReplicationProgress{Revision: r.Ask(&metadata.Query{Op: metadata.QueryRetries, Max: 1}).Replication.State.Revision}
			for ; len(p.Retries) < 200; n++ {
				p.Retries = append(p.Retries, metadata.Retry{Key: fmt.Sprintf("old%05d", n), Reason: metadata.RetryRefused})
			}
			r.Do(&metadata.Command{Op: metadata.OpReplicationProgress, Replication: &metadata.ReplicationCommand{Progress: p}})
		}
		r.fail("", errRefused)
		r.fill("key", room+50)
		r.Lead(2)
		r.Pass(time.Minute)
		dt.Expect(r.T, "retry rows", r.state().Retries, metadata.MaxRetries)
		dt.Between(r.T, "cursor", r.state().Cursor, room-64, room)
		r.fail("", nil)
		r.arrivesIn(maxCostPause)
	})
}

func TestALongCopyLetsTheCursorPassAndStaysPending(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.fail("", copier.ErrUnavailable)
		r.Put("huge")
		r.Pass(time.Second)
		r.behave(func(ctx context.Context, _ string, send func(int) error) error { return sendFor(ctx, 60, send) })
		r.Pass(30 * time.Second)
		dt.Expect(r.T, "failing since", r.Fact().FailingSince, time.Time{})
		for range 4 { // the key is never up to date, yet old changes arrive
			v := r.Put("huge")
			r.Pass(time.Minute)
			dt.Expect(r.T, "cursor", r.state().Cursor, r.state().End)
			dt.Expect(r.T, "status", r.status("huge", v), metadata.ReplicationPending)
			r.checkCompleted()
		}
		dt.Expect(r.T, "the first versions have arrived", r.state().Arrived(3), true)
		r.arrivesIn(time.Minute)
	})
}

func TestAWalkRunsBesideTheLogAndResumesUnderANewLeader(t *testing.T) {
	test(t, func(r *rig) {
		r.fill("old", 500)
		r.behave(func(ctx context.Context, key string, send func(int) error) error {
			return sendFor(ctx, strings.Count(key, "old"), send)
		})
		r.setRule("")
		r.Pass(10500 * time.Millisecond)
		for _, q := range r.take() {
			dt.Expect(r.T, "fresh and full", q.Fresh && q.Full, true)
		}
		r.Put("new")
		r.Pass(0)
		dt.Expect(r.T, "the next key", r.takeOne().Key, "new")
		r.checkCompleted()
		dt.Expect(r.T, "aborts of stale uploads", r.aborts.Load(), 0)
		r.fail("", nil)
		r.Lead(2)
		r.arrivesIn(2 * time.Second)
		dt.Between(r.T, "keys after the election", len(r.take()), 250, 320)
		dt.Expect(r.T, "aborts of stale uploads", r.aborts.Load(), 1)
		r.Pass(time.Minute)
		dt.Between(r.T, "rechecks", len(r.take()), 24, maxRechecks)
	})
}

func TestAWalkDoesNotPassAnUnfinishedKey(t *testing.T) {
	test(t, func(r *rig) {
		r.fill("old", 100)
		r.behave(func(ctx context.Context, key string, send func(int) error) error {
			return sendFor(ctx, 60*strings.Count(key, "40"), send)
		})
		r.setRule("")
		r.Pass(30 * time.Second)
		dt.Expect(r.T, "keys compared", r.state().Walk.Keys, 99)
		dt.Expect(r.T, "position", r.state().Walk.After, "old00039")
		r.arrivesIn(time.Minute)
	})
}

func TestAKeyIsNotFreshIfAnybodyMayHaveCopiedIt(t *testing.T) {
	test(t, func(r *rig) {
		r.fill("old", 30)
		r.behave(func(ctx context.Context, key string, send func(int) error) error {
			return sendFor(ctx, 1-strings.Count(key, "29"), send)
		})
		r.setRule("")
		r.Pass(500 * time.Millisecond) // the walk has found the last key absent, and not reached it
		r.Put("old00029")
		r.arrivesIn(5 * time.Second)
		for _, q := range r.take() {
			dt.Expect(r.T, q.Key+" is fresh", q.Fresh, q.Key != "old00029")
		}
		r.Lead(0)
		r.Put("new")
		r.Lead(2)
		r.arrivesIn(3 * time.Second)
		dt.Expect(r.T, "fresh after an election", r.takeOne().Fresh, false)
	})
}

func TestGapsResyncsAndNewAddressesAreWalked(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.fill("a", 100)
		r.arrivesIn(5 * time.Minute)
		r.take()
		r.control(metadata.ResyncReplication)
		r.arrivesIn(5 * time.Minute)
		dt.Expect(r.T, "keys of the resync", len(r.take()), 100)
		r.moveTarget()
		r.arrivesIn(3 * time.Second)
		dt.Expect(r.T, "keys for the new address", len(r.take()), 100)
		r.fail("", copier.ErrUnavailable)
		for _, prefix := range []string{"c", "b"} {
			r.fill(prefix, 50)
			r.Pass(time.Second)
			r.dropLog()
		}
		r.fail("", nil)
		r.arrivesIn(10 * time.Second)
	})
}

func TestARecoveryPausesReplication(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.Lead(0)
		r.tag("key", r.Put("key"), metadata.Origin{})
		r.Edit(func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 1} })
		r.Lead(2)
		r.Pass(time.Minute)
		dt.Expect(r.T, "requests", len(r.take()), 0)
		r.control(metadata.ResumeReplication)
		r.arrivesIn(2 * time.Second)
		q := r.takeOne()
		dt.Expect(r.T, "keeps newer tags", q.Restored && q.Changed == nil, true)
		r.Put("key")
		r.arrivesIn(2 * time.Second)
		dt.Expect(r.T, "restored", r.takeOne().Restored, false)
	})
}

func TestSkippedVersionsAreListedAndNotRetried(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.fill("sse-c", 600)
		r.arrivesIn(time.Minute)
		dt.Expect(r.T, "skipped", r.state().Skipped, 600)
		dt.Expect(r.T, "requests", len(r.take()), 600)
	})
}

func TestCopiesKeepToTheTargetsRate(t *testing.T) {
	test(t, func(r *rig) {
		r.SetTarget("dr", func(t *cluster.Target) { t.BytesPerSec = 256 << 10 })
		r.behave(func(_ context.Context, _ string, send func(int) error) error { return send(256 << 10) })
		r.setRule("")
		r.fill("key", 100)
		r.Pass(20 * time.Second)
		dt.Between(r.T, "versions", r.Fact().Delivered, 16, 20)
		r.SetTarget("dr", func(t *cluster.Target) { t.BytesPerSec = 0 })
		r.arrivesIn(3 * time.Second)
	})
}

func TestTwoRefusalsInOneCommitKeepTheOlderPosition(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.fail("", errRefused)
		for range 2 {
			r.Pass(100 * time.Millisecond)
			r.Put("key")
		}
		r.Pass(time.Second)
		dt.Expect(r.T, "oldest owed position", r.state().Refused.Position, 1)
	})
}
