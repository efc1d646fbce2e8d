package object

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/blob/readlease"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/shard"
)

func TestACopyHoldsItsSourceOnlyWhileItRuns(t *testing.T) {
	inBubble(t, "copy", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		h.put("src", randomBody(1, 100<<10))
		blobs := []readlease.Blob{{ID: h.blob("src").ID, KeyHash: readlease.HashKey("src")}}
		leased := func() bool { return h.e.leases.InUse(context.Background(), blobs)[0] }
		for _, refusal := range []error{nil, errors.New("precondition failed")} {
			_, err := h.e.Copy(context.Background(), &CopyRequest{SrcBucket: testBucket, SrcKey: "src", DstBucket: testBucket, DstKey: "dst",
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
	inBubble(t, "placed and by DMA", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		body := randomBody(1, 300<<10)
		h.put("key", body)
		blobs := []readlease.Blob{{ID: h.blob("key").ID, KeyHash: readlease.HashKey("key")}}
		leased := func() bool { return h.e.leases.InUse(context.Background(), blobs)[0] }
		placer := &memPlacer{h: h, mem: make([]byte, len(body)), times: make([]uint8, len(body))}
		placer.refuse = func(ident.Node, *shard.Placement) bool { return !leased() }
		dma := &fakeDMA{t: t}
		for _, dst := range []io.Writer{placer, dma} {
			o := h.open("key")
			if err := o.WriteRange(t.Context(), dst, 0, o.Size); err != nil || !leased() {
				t.Errorf("%T: the read returned %v; leased before Close: %t", dst, err, leased())
			}
			o.Close()
			if leased() {
				t.Errorf("%T: the lease outlived Close", dst)
			}
		}
		if placer.placed != len(body) || dma.total != len(body) {
			t.Errorf("of %d bytes, %d were placed under the lease and %d moved by DMA", len(body), placer.placed, dma.total)
		}
	})
}

func TestAMissingShardOfASupersededVersionIsNotBad(t *testing.T) {
	for name, supersede := range map[string]func(h *harness){
		"overwritten": func(h *harness) { h.put("key", randomBody(2, 100<<10)) },
		"deleted":     func(h *harness) { _ = h.e.Delete(context.Background(), testBucket, "key", metadata.Precondition{}) },
	} {
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
			h.put("key", randomBody(1, 100<<10))
			o, b := h.open("key"), h.blob("key")
			defer o.Close()
			supersede(h)
			for i := range 4 {
				h.mem(b, i).Drop(h.ref(b, i))
			}
			if err := o.WriteRange(context.Background(), io.Discard, 0, o.Size); err == nil {
				t.Error("a version without shards was read")
			}
			<-time.After(time.Second)
			if n := h.events.count(EventShardBad); n != 0 {
				t.Errorf("%d shard_bad events", n)
			}
		})
	}
}

func TestAReadReportsTheMissingShardOfANoncurrentVersion(t *testing.T) {
	for name, level := range map[string]uint32{"current view": format.Versioning, "old view": format.Oldest} {
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
			h.source.Edit(func(v *cluster.View) { v.Format = level })
			if _, err := h.router.Command(t.Context(), testBucket, &metadata.Command{Op: metadata.OpConfigure, Setting: metadata.EnableLock}); err != nil {
				t.Fatal(err)
			}
			h.put("key", randomBody(1, 100<<10))
			o, b := h.open("key"), h.blob("key")
			defer o.Close()
			h.put("key", randomBody(2, 100<<10))
			h.mem(b, 0).Drop(h.ref(b, 0))
			h.mem(b, 1).Drop(h.ref(b, 1))
			if err := o.WriteRange(t.Context(), io.Discard, 0, o.Size); err != nil {
				t.Fatal(err)
			}
			h.eventually("a repair row", func() bool { return h.pending() > 0 })
		})
	}
}
