package delivery_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
)

func TestAConsumerGetsTheNameThatARecoveryGaveItsBucket(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		r.Lead(0)
		b := fill(r.bucket(), 1)
		r.Edit(func(v *cluster.View) { v.ByID = map[ident.ID]*cluster.Bucket{b.ID: {ID: b.ID, Name: "recovered"}} })
		r.behave(func(_ context.Context, sub *delivery.Subscription, _ *metadata.Change) error {
			if sub.BucketName != "recovered" {
				return fmt.Errorf("no bucket %s", sub.BucketName)
			}
			return nil
		})
		r.Lead(2)
		r.Pass(time.Second)
		dt.Expect(r.T, "events", r.events.Load(), 1)
	})
}

func TestABusyFeedNoticesARightThatEndsWithTime(t *testing.T) {
	test(t, delivery.Config{}, func(r *rig) {
		b := r.bucket()
		for range 5 {
			b.Put("key")
			r.Pass(40 * time.Second)
			r.Expire("ann", true)
		}
		dt.Expect(r.T, "events", r.events.Load(), 2)
		dt.Expect(r.T, "denied", b.Fact().Denied, true)
		r.Expire("ann", false)
		r.Pass(5 * time.Minute)
		dt.Expect(r.T, "events", r.events.Load(), 5)
	})
}
