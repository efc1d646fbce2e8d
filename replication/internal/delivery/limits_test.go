package delivery_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
)

func TestADeadTargetHoldsOneWindowAndRecoversWithinSeconds(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(dead)
		b := fill(r.bucket(), 2000)
		r.Pass(time.Hour)
		dt.Between(r, "changes read", r.read.Load(), 1, 1024)
		dt.Between(r, "attempts", r.tries.Load(), 1800, 3600)
		dt.Between(r, "failing for", time.Since(b.Fact().FailingSince), 59*time.Minute, time.Hour)
		dt.Expect(r, "cursor", cursor(b), 0)
		r.behave(healthy)
		r.Pass(5 * time.Second)
		dt.Expect(r, "events", r.events.Load(), 2000)
	})
}

func TestStalledTargetsUsersAndBucketsLeaveRoomForOthers(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(stalled)
		for i := range 15 {
			fill(r.subscribe(r.NewBucket(), fmt.Sprint("hook", i%3), "ann", ""), 40)
			r.Pass(time.Second)
		}
		dt.Between(r, "attempts in flight", r.sending.Load(), 100, 255)
		var others []dt.Bucket
		for _, other := range [][2]string{{"hook3", "ann"}, {"hook0", "bob"}, {"hook0", "ann"}} {
			others = append(others, r.subscribe(r.NewBucket(), other[0], other[1], ""))
		}
		r.behave(func(ctx context.Context, sub *delivery.Subscription, c *metadata.Change) error {
			for _, b := range others {
				if b.ID == sub.Bucket {
					return nil
				}
			}
			return stalled(ctx, sub, c)
		})
		for i, b := range others {
			fill(b, 20)
			r.Pass(2 * time.Second)
			dt.Expect(r, fmt.Sprint("cursor of bucket ", i), cursor(b), 20)
		}
	})
}

func TestManyBucketsSendFewRequestsToADeadTarget(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		const buckets = 1000
		r.behave(func(_ context.Context, sub *delivery.Subscription, _ *metadata.Change) error {
			if sub.Target.Name == "hook" {
				return errDown
			}
			return nil
		})
		for range buckets {
			fill(r.bucket(), 1)
		}
		r.Pass(2 * time.Second)
		before := r.tries.Load()
		r.Pass(5 * time.Second)
		dt.Between(r, "attempts in 5 s", r.tries.Load()-before, 1, 5*128)
		fill(r.subscribe(r.NewBucket(), "other", "ann", ""), 10)
		r.Pass(50 * time.Millisecond)
		dt.Expect(r, "events for another target", r.events.Load(), 10)
		r.behave(healthy)
		r.Pass(4 * time.Second)
		dt.Expect(r, "events", r.events.Load(), buckets+10)
	})
}

func TestLongRetriesOfOneBucketLeaveRoomForAnothers(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.behave(dead)
		slow, other := fill(r.bucket(), 40), r.bucket()
		r.Pass(time.Second)
		besideSlow := func(b behavior) {
			r.behave(func(ctx context.Context, sub *delivery.Subscription, c *metadata.Change) error {
				if sub.Bucket == slow.ID {
					return stalled(ctx, sub, c)
				}
				return b(ctx, sub, c)
			})
			r.Pass(2 * time.Minute)
		}
		besideSlow(dead)
		fill(other, 5)
		r.Pass(time.Second)
		besideSlow(healthy)
		dt.Expect(r, "cursor", cursor(other), 5)
	})
}
