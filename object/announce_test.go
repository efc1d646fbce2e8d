package object_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/shard/shardtest"
)

// A shard that landed on a drive that was replaced since does not count: neither for who knows of it, nor for who does not.
func TestAnAcknowledgementOfADriveThatWasReplacedIsNotRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, known := range []bool{true, false} {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
			h.Nodes.Node(3).SetDown(true)
			h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
			h.Nodes.Node(3).SetDown(false)
			b := h.Blob("key")
			landed := make(chan []metadata.Landing, 16)
			h.Router.AfterCommand(func(c *metadata.Command) error {
				if c.Op == metadata.OpLanded {
					landed <- c.Landings
				}
				return nil
			})
			late := map[ident.Drive]metadata.Landing{}
			for i := range b.Digests {
				r := h.Ref(b, i)
				late[r.Drive] = metadata.Landing{Key: "key", Blob: b.ID, Index: uint8(i), Drive: r.Drive, Incarnation: 1, Digest: b.Digests[i]}
			}
			h.ReplaceDrives(8, 3)
			if known {
				_, err := h.Source.Sync(t.Context())
				h.Must(err)
			}
			h.Writer.OnLanded(h.Source.View().Buckets[blobtest.Bucket].ID, b.PG, late[3])
			h.Writer.OnLanded(h.Source.View().Buckets[blobtest.Bucket].ID, b.PG, late[4]) // of a drive that is what it was
			var seen []ident.Drive
			for !slices.Contains(seen, 4) {
				select {
				case ls := <-landed:
					for _, l := range ls {
						seen = append(seen, l.Drive)
					}
				case <-time.After(10 * time.Second):
					t.Fatal("nothing was announced within 10 s")
				}
			}
			if slices.Contains(seen, 3) == known {
				t.Errorf("known %t: landings on drives %d were proposed", known, seen)
			}
			if now := h.Blob("key"); now.Missing != b.Missing || h.RepairRows() != 1 {
				t.Errorf("known %t: missing %#x with %d repair rows, expected %#x and one", known, now.Missing, h.RepairRows(), b.Missing)
			}
		}
	})
}

func TestABadShardIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("key", body)
		b := h.Blob("key")
		reports := make(chan metadata.Report, 100)
		h.Router.OnCommand(func(c *metadata.Command) error {
			for _, r := range c.Reports {
				reports <- r
			}
			return nil
		})
		o := h.Open("key") // before the report: its row does not know yet
		h.Mem(b, 1).Corrupt(h.Ref(b, 1), 1)
		for range 5 {
			var got bytes.Buffer
			if err := o.WriteRange(t.Context(), blobtest.To(&got), 0, blobtest.OneSlab); err != nil || !bytes.Equal(got.Bytes(), body) {
				t.Fatal("wrong bytes", err)
			}
			if err := o.WriteRange(t.Context(), blobtest.To(&got), blobtest.OneSlab-1, 1); err != nil { // needs shard 1 even where there is local parity
				t.Fatal(err)
			}
		}
		r := <-reports
		if r.Blob != b.ID || r.Index != 1 || r.Key != "key" || r.Version != o.ID {
			t.Errorf("reported %+v", r)
		}
		h.Eventually("the repair row is there", func() bool { return h.RepairRows() == 1 })
		if len(reports) != 0 {
			t.Errorf("%d more reports", len(reports))
		}
	})
}

func TestALateShardOfAMovedSlotDoesNotLand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 4, blobtest.ShortTimeouts)
		var late atomic.Bool
		h.Nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpCommit && c.Ref.Index == 1 {
				defer late.Store(true)
				return shardtest.Delay(100*time.Millisecond)(ctx, c)
			}
			return nil
		})
		h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
		h.Source.Set(blobtest.MoveSlot(h.Source.View(), h.Blob("key"), 1))
		<-time.After(time.Minute)
		if b := h.Blob("key"); !late.Load() || b.Missing != 1<<1 {
			t.Errorf("late: %t, missing %#x, expected shard 1", late.Load(), b.Missing)
		}
	})
}
