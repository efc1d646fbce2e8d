package delivery_test

import (
	"testing"
	"time"

	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
)

func (r *rig) logs() int {
	a, err := r.Router.GroupQuery(r.Context(), 1, &metadata.Query{Op: metadata.QueryLogs, Max: metadata.MaxListKeys})
	dt.Expect(r, "error", err, nil)
	return len(a.Logs)
}

func TestAGroupAboveItsLimitTrimsOnlyItsLargestLogs(t *testing.T) {
	const limit = 64 << 10
	test(t, delivery.Config{GroupLogBytes: limit}, func(r *rig) {
		r.behave(dead)
		small, large := fill(r.bucket(), 100), fill(r.bucket(), 300)
		r.Pass(2 * time.Second)
		dt.Expect(r, "missed below the limit", large.Log().Subscribers[0].Missed, 0)
		fill(large, 700)
		r.Pass(2 * time.Second)
		dt.Between(r, "bytes", small.Log().Bytes+large.Log().Bytes, limit*7/8, limit)
		dt.Expect(r, "missed in the small log", small.Log().Subscribers[0].Missed, 0)
		r.behave(healthy)
		r.Pass(10 * time.Second)
		dt.Expect(r, "delivered and missed", large.Fact().Delivered+large.Log().Subscribers[0].Missed, 1000)
	})
}

func TestEventsThatTheLogDropsAfterTheirDeliveryAreNotMissed(t *testing.T) {
	test(t, delivery.Config{LogBytes: metadata.MinLogLimit}, func(r *rig) {
		b := r.bucket()
		for range 40 {
			fill(b, 30)
			r.Pass(20 * time.Millisecond)
		}
		dt.Expect(r, "gaps before the commit", b.Log().Subscribers[0].Gaps, 1)
		r.Pass(2 * time.Second)
		dt.Expect(r, "missed", b.Log().Subscribers[0].Missed, 0)
	})
}

func TestANewLimitReachesALogWhoseTargetIsDead(t *testing.T) {
	test(t, delivery.Config{LogBytes: 1 << 30}, func(r *rig) {
		r.behave(dead)
		b := fill(r.bucket(), 1)
		r.Pass(2 * time.Second)
		dt.Expect(r, "limit", b.Log().LimitBytes, 1<<30)
	})
}

func TestAWatchIsRemovedWhenItIsNoLongerRenewed(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		b := r.NewBucket()
		before := r.Router.Commands.Load()
		for range 5 {
			b.Do(&metadata.Command{Op: metadata.OpRenewWatch, Log: metadata.LogCommand{Advance: metadata.CursorAdvance{Name: "n1"}, LifetimeMS: 10_000}})
			r.Pass(9 * time.Second)
			dt.Expect(r, "logs", r.logs(), 1)
		}
		dt.Expect(r, "commands", r.Router.Commands.Load()-before, 5)
		r.Pass(3 * time.Second)
		dt.Expect(r, "logs", r.logs(), 0)
	})
}

// deletedBucket leaves two events.
func (r *rig) deletedBucket(author string) dt.Bucket {
	b := r.subscribe(r.NewBucket(), "hook", author, "")
	b.Put("key")
	b.Do(&metadata.Command{Op: metadata.OpDelete, Key: "key"})
	b.Do(&metadata.Command{Op: metadata.OpSealSpan})
	b.Do(&metadata.Command{Op: metadata.OpDropSpan})
	return b
}

func TestTheUserWithTheMostDeletedBucketsLosesTheOldestLogs(t *testing.T) {
	const limit = 512
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(dead)
		live, others := fill(r.bucket(), 1), r.deletedBucket("bob")
		r.Pass(time.Second)
		oldest, withGap := r.deletedBucket("ann"), r.deletedBucket("ann")
		withGap.Do(&metadata.Command{Op: metadata.OpTrimLog, Log: metadata.LogCommand{KeepBytes: 1}})
		r.Pass(time.Second)
		for range limit - 3 {
			r.deletedBucket("ann")
		}
		r.Pass(2 * time.Second)
		dt.Expect(r, "logs at the limit", r.logs(), 1+limit)
		kept := map[dt.Bucket]bool{live: true, others: true, oldest: false, withGap: false,
			r.deletedBucket("ann"): true, r.deletedBucket("bob"): true}
		r.Pass(2 * time.Second)
		dt.Expect(r, "logs beyond the limit", r.logs(), 1+limit)
		dt.Expect(r, "open senders", r.open.Load(), 1+limit)
		for b, want := range kept {
			dt.Expect(r, "the bucket has a feed", b.Fact().Bucket == b.ID, want)
		}
		r.behave(healthy)
		r.Pass(10 * time.Second)
		dt.Expect(r, "events", r.events.Load(), 1+2*limit)
	})
}

func TestADeletedBucketsLogStaysUntilItIsDeliveredOrADayHasPassed(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		for _, user := range []string{"ann", "bob"} {
			r.Revoke(user, true)
			r.deletedBucket(user)
		}
		r.Pass(24*time.Hour - time.Minute)
		dt.Expect(r, "logs", r.logs(), 2)
		r.Revoke("ann", false)
		r.Pass(10 * time.Second)
		dt.Expect(r, "events", r.events.Load(), 2)
		dt.Expect(r, "logs", r.logs(), 1)
		r.Pass(time.Minute)
		dt.Expect(r, "logs", r.logs(), 0)
		dt.Expect(r, "facts", len(r.Scanner.Facts()), 0)
	})
}
