package read_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// batchPlacer is a MemPlacer that takes batches, and refuses them as a whole.
type batchPlacer struct {
	*blobtest.MemPlacer
	batches atomic.Int64
}

func (*batchPlacer) PlacementLimits() shard.PlacementLimits {
	return shard.PlacementLimits{Batch: 32, BatchBytes: 16 << 20, InFlightBytes: 48 << 20}
}

func (b *batchPlacer) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) (err error) {
	b.batches.Add(1)
	if b.Refuse != nil && slices.ContainsFunc(ps, func(p shard.Placement) bool { return b.Refuse(node, &p) }) {
		return oerr.Errorf("test", oerr.Busy, "no")
	}
	for i := range ps {
		err = errors.Join(err, b.Place(ctx, node, &ps[i]))
	}
	return err
}

//test:race-soak
func TestHealthyBodiesArePlacedByTheirNodesAndTheRestIsWritten(t *testing.T) {
	tries := 5
	if testing.Short() {
		tries = 2
	}
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		source := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24)})
		rng := rand.New(source)
		for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 2, M: 2}, {K: 4, M: 2}} {
			h := blobtest.New(t, p, 0)
			for _, size := range []int64{8<<10 + 1, 65536, 300_001, 2<<20 + 5, 9<<20 + 77} {
				if testing.Short() && size > 3<<20 && p.K != 2 {
					continue
				}
				body := make([]byte, size)
				source.Read(body)
				h.Put("key", body)
				for try := range tries {
					off := rng.Int64N(size)
					n := 1 + rng.Int64N(size-off)
					if try == 0 {
						off, n = 0, size
					}
					m, err := h.ReadPlaced("key", off, n, nil)
					if err != nil || m.Placed != int(n) {
						t.Fatalf("%s, %d of %d bytes at %d: %d were placed, %v", p, n, size, off, m.Placed, err)
					}
					m.Expect("placed", body[off:off+n])
					refused := rng.Uint64()
					m, err = h.ReadPlaced("key", off, n, func(node ident.Node, p *shard.Placement) bool {
						return refused>>((uint64(node)*7+p.Read.Offset/shard.MaxPlacement)%64)&1 == 1
					})
					if err != nil {
						t.Fatalf("%s, %d of %d bytes at %d, some refused: %v", p, n, size, off, err)
					}
					m.Expect("some refused", body[off:off+n])
				}
			}
		}
	})
}

func TestABlobInTroubleIsNotPlaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := bytes.Repeat([]byte("0123456789"), 30_000)
		v := h.Put("key", body).Version
		view := h.Source.View()
		node := view.Drives[view.PGs[v.Parts[0].Blob.PG].Drives[1]].Node
		h.Dead.Store(node, true)
		m, err := h.ReadPlaced("key", 0, int64(len(body)), nil)
		if err != nil || m.Placed != 0 {
			t.Errorf("a node that seems dead: %d bytes were placed, %v", m.Placed, err)
		}
		m.Expect("a node that seems dead", body)
		h.Dead.Delete(node)
		if m, err = h.ReadPlaced("key", 0, int64(len(body)), nil); err != nil || m.Placed != len(body) {
			t.Errorf("and alive again: %d bytes were placed, %v", m.Placed, err)
		}
	})
}

func TestPlacingEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := make([]byte, 1<<20)
		h.Put("key", body)
		ctx, cancel := context.WithCancel(t.Context())
		m := &blobtest.MemPlacer{Harness: h, Mem: make([]byte, len(body)), Times: make([]uint8, len(body))}
		m.Refuse = func(ident.Node, *shard.Placement) bool { cancel(); return true }
		if err := h.Open("key").WriteRange(ctx, blobtest.To(m), 0, int64(len(body))); oerr.KindOf(err) != oerr.Canceled {
			t.Errorf("%v, expected it cancelled", err)
		}
	})
}

//test:race-soak
func TestPlacementsForOneNodeAreBatchedAndARefusedBatchIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := make([]byte, 12<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(body)
		h.Put("key", body)
		for placed, refuse := range map[int]func(ident.Node, *shard.Placement) bool{
			12 << 20: nil,
			6 << 20:  func(_ ident.Node, p *shard.Placement) bool { return p.Read.Index == 1 },
		} {
			b := &batchPlacer{MemPlacer: &blobtest.MemPlacer{Harness: h, Mem: make([]byte, len(body)), Times: make([]uint8, len(body)), Refuse: refuse}}
			if err := h.Open("key").WriteRange(t.Context(), blobtest.To(b), 0, int64(len(body))); err != nil || b.Placed != placed {
				t.Fatalf("%d bytes were placed, %v, expected %d", b.Placed, err, placed)
			}
			b.Expect("batches", body)
			if n := b.batches.Load(); refuse == nil && n != 4 {
				t.Errorf("%d batches, expected two for each data shard", n)
			}
		}
	})
}
