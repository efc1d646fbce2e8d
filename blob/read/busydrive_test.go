package read_test

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard/shardtest"
)

// busyGateway returns a 2+2 gateway with the default time limits, and the body of two objects.
func busyGateway(t *testing.T) (*blobtest.Harness, []byte) {
	h := blobtest.NewWithPool(t, 256<<20, erasure.Profile{K: 2, M: 2}, 0, func(c *object.Config) {
		c.HedgeMin = 50 * time.Millisecond
		c.HedgeCold = 0
		c.HedgeMax = 0
		c.ReadTimeout = 0
		c.AdmitTimeout = 0
		c.CacheBytes = -1
	})
	body := blobtest.RandomBody(1, 32<<10)
	h.Put("key", body)
	h.Put("other", body)
	return h, body
}

func TestReadsThatQueueForHealthyDrivesNeitherFailNorAreAllHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := busyGateway(t)
		h.Drives.Self = 99          // holds no parity, so data shards are read
		var queues [5]chan struct{} // each drive serves five reads a second, in turn
		for i := range queues {
			queues[i] = make(chan struct{}, 1)
		}
		h.Nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Ref.Index >= 2 { // hedges that won would rightly lead to more hedges
				return shardtest.Hang(shardtest.OpRead)(ctx, c)
			}
			select {
			case queues[c.Ref.Drive] <- struct{}{}:
				defer func() { <-queues[c.Ref.Drive] }()
			case <-ctx.Done():
			}
			return shardtest.Delay(200*time.Millisecond, shardtest.OpRead)(ctx, c)
		})
		const clients = 100
		took := slowestOf(h, body, clients)
		hedges := h.Mem(h.Blob("key"), 2).Calls(shardtest.OpRead)
		if took < 2*h.Reader.ReadTimeout || hedges > clients/3 {
			t.Errorf("%d hedges in %d GETs, which took %s", hedges, clients, took)
		}
	})
}

func TestOnlyDrivesThatAnswerOthersExtendARead(t *testing.T) {
	for name, busy := range map[string]bool{"silent": false, "busy": true} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h, body := busyGateway(t)
			stuck := h.Blob("key")
			h.Nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
				if c.Ref.Blob != stuck.ID {
					return nil
				}
				return shardtest.Hang(shardtest.OpRead)(ctx, c)
			})
			ctx, cancel := context.WithCancel(t.Context())
			var others sync.WaitGroup
			others.Go(func() {
				for tick := time.Tick(time.Second); busy && ctx.Err() == nil; <-tick {
					h.Verify("other", 0, body)
				}
			})
			defer others.Wait()
			defer cancel()
			o, err := h.Engine.OpenParts(ctx, blobtest.Bucket, "key", true, metadata.PartSelection{})
			if err != nil {
				t.Fatal(err)
			}
			defer o.Close()
			began, want := time.Now(), h.Reader.ReadTimeout
			if busy {
				want += h.Reader.AdmitTimeout
			}
			err = o.WriteRange(ctx, blobtest.To(io.Discard), 0, int64(len(body)))
			if took := time.Since(began); !oerr.Is(err, oerr.Unavailable) || took != want {
				t.Errorf("after %s, expected %s: %v", took, want, err)
			}
		})
	}
}
