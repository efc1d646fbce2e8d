package delivery_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
)

func TestBorrowedSlotsLeaveRoomForOtherBuckets(t *testing.T) {
	test(t, delivery.Config{Slots: 1024}, func(r *rig) {
		greedy, other := r.bucket(), r.bucket()
		var borrowed atomic.Int64
		r.behave(func(ctx context.Context, sub *delivery.Subscription, _ *metadata.Change) error {
			if sub.Bucket != greedy.ID {
				return nil
			}
			for slot, ok := sub.BorrowSlot(); ok; slot, ok = sub.BorrowSlot() {
				context.AfterFunc(ctx, slot.Release)
				borrowed.Add(1)
			}
			<-ctx.Done()
			return ctx.Err()
		})
		fill(greedy, 1)
		r.Pass(time.Second)
		dt.Between(r, "borrowed slots", borrowed.Load(), 128, 256)
		fill(other, 20)
		r.Pass(2 * time.Second)
		dt.Expect(r, "cursor", cursor(other), 20)
	})
}
