package direct

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/dc"
)

func sampleBatch(n int) *order {
	o := sampleOrder()
	o.placements = slices.Repeat(o.placements, n)
	return o
}

func TestBatchBytesAreAsDocumentedAndMalformedOnesAreRefused(t *testing.T) {
	single, batch := appendOrder(nil, sampleOrder()), appendOrder(nil, sampleBatch(2))
	if want := slices.Concat([]byte{2}, single[1:], []byte{2}, single[104:184]); !bytes.Equal(batch, want) {
		t.Errorf("%x, expected\n%x", batch, want)
	}
	outside := sampleBatch(2)
	outside.placements[1].Pieces = []shard.Piece{{Len: 1, Window: uint32(outside.window.Size)}}
	bad := [][]byte{appendOrder(nil, outside), appendOrder(nil, sampleBatch(maxBatch+1)), append([]byte{1}, batch[1:]...)}
	for n := range batch {
		bad = append(bad, batch[:n])
	}
	for _, b := range bad {
		if _, err := parseOrder(b); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("%x: %v, expected a refusal", b, err)
		}
	}
}

func TestTheLevelAndTheLinkBoundAnOrder(t *testing.T) {
	for _, c := range []struct {
		level uint32
		want  shard.PlacementLimits
	}{
		{format.Frozen, shard.PlacementLimits{Batch: 4, BatchBytes: 16 << 20, InFlightBytes: 48 << 20}},
		{format.LargeOrders, shard.PlacementLimits{Batch: 32, BatchBytes: 16 << 20, InFlightBytes: 48 << 20}},
		{format.LargeOrders, shard.PlacementLimits{Batch: 32, BatchBytes: 16 << 20, InFlightBytes: 96 << 20}},
		{format.LargeOrders, shard.PlacementLimits{Batch: 32, BatchBytes: 4 << 20, InFlightBytes: 12 << 20}},
	} {
		g := NewGateway(nil, func() int64 { return c.want.InFlightBytes }, func() uint32 { return c.level })
		tr := g.Begin(t.Context(), target())
		if got := tr.PlacementLimits(); got != c.want {
			t.Errorf("level %d: %+v, expected %+v", c.level, got, c.want)
		}
		tr.Close()
	}
}

func TestTheLinkBoundsTheBytesOrderedForAClient(t *testing.T) {
	// The second limit is that of an earlier request, which has stated a slower port.
	for limit, want := range map[int64]int{48 << 20: 3, InFlight: 1} {
		synctest.Test(t, func(t *testing.T) {
			release := make(chan struct{})
			s := &scripted{reply: func(context.Context, *order) (*answer, error) {
				<-release
				return done()
			}}
			tr := NewGateway(s, func() int64 { return limit }, nil).Begin(t.Context(), target())
			defer tr.Close()
			var wg sync.WaitGroup
			for range 20 {
				wg.Go(func() {
					if err := tr.PlaceBatch(t.Context(), 2, slices.Repeat([]shard.Placement{*placementOf(1 << 20)}, 16)); err != nil {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
			if len(s.orders) != want {
				t.Errorf("%d orders of 16 MiB within %d bytes, expected %d", len(s.orders), limit, want)
			}
			close(release)
			wg.Wait()
		})
	}
}

func TestABatchIsPlacedWhateverMemoryIsFree(t *testing.T) {
	const run = 8 * shard.BlockSize
	r := newRig(t, thisStart)
	r.shard.data = make([]byte, 3*run)
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.shard.data)
	r.shard.crcs = shard.AppendCRCs(nil, r.shard.ref.Blob, 1, 0, r.shard.data)
	r.order.placements = nil
	want := make([]byte, regionSize)
	for i, from := range []uint64{run, 2 * run, 0} { // the first two are one read
		r.order.placements = append(r.order.placements, shard.Placement{
			Read:   shard.ReadRequest{Ref: r.shard.ref, Offset: from, Length: run},
			Pieces: []shard.Piece{{At: 5, Len: run - 9, Window: uint32(i * run)}}})
		copy(want[windowAt+i*run:], r.shard.data[from+5:][:run-9])
	}
	place := func(when string) {
		if a := r.send(t, nil); a.ending != dc.Completed || !bytes.Equal(want, r.mem.Bytes()) {
			t.Errorf("%s: %+v, or wrong bytes", when, a)
		}
	}
	place("all memory free")

	r.shard.data[0] ^= 1
	if a := r.send(t, nil); a.ending != dc.NonePosted || a.reason != ReasonShard {
		t.Errorf("a wrong block in the last placement: %+v", a)
	}
	r.untouched(t, "a wrong block")
	r.shard.data[0] ^= 1

	get := func() *shard.Buf {
		buf, err := r.pool.Get(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		return buf
	}
	bufs := []*shard.Buf{get(), get(), get(), get()}
	bufs[0].Release()
	first, second := r.take(t, 8, 2), r.take(t, 9, 1)
	place("other gateways leave a share of one slot")
	first.Release()
	second.Release()
	bufs[2].Release()
	place("no two adjacent slots")
	bufs[1].Release()
	bufs[3].Release()
	if s := r.cfg.Fabric.Stats(); s.StagedFree != s.StagingBytes || r.shares.Used() != 0 {
		t.Errorf("%d of %d bytes are free, and %d shares held", s.StagedFree, s.StagingBytes, r.shares.Used())
	}
}
