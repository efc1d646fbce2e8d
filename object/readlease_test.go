package object_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/blob/readlease"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestACopyHoldsItsSourceOnlyWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		h.Put("src", blobtest.RandomBody(1, 100<<10))
		blobs := []readlease.Blob{{ID: h.Blob("src").ID, KeyHash: readlease.HashKey("src")}}
		leased := func() bool { return h.Leases.InUse(context.Background(), blobs)[0] }
		h.Nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpRead && !leased() {
				t.Error("the source is read without a lease")
			}
			return nil
		})
		for _, refusal := range []error{nil, errors.New("precondition failed")} {
			_, err := h.Engine.Copy(context.Background(), &object.CopyRequest{SrcBucket: blobtest.Bucket,
				SrcKey: "src", DstBucket: blobtest.Bucket, DstKey: "dst",
				SrcCondition: func(*metadata.Version) error {
					if !leased() {
						t.Error("the source has no lease during the copy")
					}
					return refusal
				}})
			if !errors.Is(err, refusal) || leased() {
				t.Errorf("the copy returned %v, expected %v; its source is still leased: %t", err, refusal, leased())
			}
		}
	})
}

func TestAnRDMAGetHoldsItsLeaseUntilItIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, 300<<10)
		h.Put("key", body)
		blobs := []readlease.Blob{{ID: h.Blob("key").ID, KeyHash: readlease.HashKey("key")}}
		leased := func() bool { return h.Leases.InUse(context.Background(), blobs)[0] }
		placer := &blobtest.MemPlacer{Harness: h, Mem: make([]byte, len(body)), Times: make([]uint8, len(body))}
		placer.Refuse = func(ident.Node, *shard.Placement) bool { return !leased() }
		dma := &blobtest.FakeDMA{T: t}
		for _, dst := range []io.Writer{placer, dma} {
			o := h.Open("key")
			if err := o.WriteRange(t.Context(), blobtest.To(dst), 0, o.Size); err != nil || !leased() {
				t.Errorf("%T: the read returned %v; leased before Close: %t", dst, err, leased())
			}
			o.Close()
			if leased() {
				t.Errorf("%T: the lease outlived Close", dst)
			}
		}
		if placer.Placed != len(body) || dma.Total != len(body) {
			t.Errorf("of %d bytes, %d were placed under the lease and %d moved by DMA", len(body), placer.Placed, dma.Total)
		}
	})
}

func TestAMissingShardOfASupersededVersionIsNotBad(t *testing.T) {
	for name, supersede := range map[string]func(h *blobtest.Harness){
		"overwritten": func(h *blobtest.Harness) { h.Put("key", blobtest.RandomBody(2, 100<<10)) },
		"deleted": func(h *blobtest.Harness) {
			_, _ = h.Engine.DeleteVersion(context.Background(), &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "key"})
		},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
			h.Put("key", blobtest.RandomBody(1, 100<<10))
			o, b := h.Open("key"), h.Blob("key")
			defer o.Close()
			supersede(h)
			for i := range 4 {
				h.Mem(b, i).Drop(h.Ref(b, i))
			}
			if err := o.WriteRange(context.Background(), blobtest.To(io.Discard), 0, o.Size); err == nil {
				t.Error("a version without shards was read")
			}
			<-time.After(time.Second)
			if n := h.Events.Count(blob.EventShardBad); n != 0 {
				t.Errorf("%d shard_bad events", n)
			}
		})
	}
}

func TestAReadReportsTheMissingShardOfANoncurrentVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		if _, err := h.Router.Command(t.Context(), blobtest.Bucket, &metadata.Command{Op: metadata.OpConfigure, Setting: metadata.EnableLock}); err != nil {
			t.Fatal(err)
		}
		h.Put("key", blobtest.RandomBody(1, 100<<10))
		o, b := h.Open("key"), h.Blob("key")
		defer o.Close()
		h.Put("key", blobtest.RandomBody(2, 100<<10))
		h.Mem(b, 0).Drop(h.Ref(b, 0))
		h.Mem(b, 1).Drop(h.Ref(b, 1))
		if err := o.WriteRange(t.Context(), blobtest.To(io.Discard), 0, o.Size); err != nil {
			t.Fatal(err)
		}
		h.Eventually("a repair row", func() bool { return h.RepairRows() > 0 })
	})
}
