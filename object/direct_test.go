package object

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// memPlacer is memory that nodes place bytes in: by reading them from the harness's nodes.
type memPlacer struct {
	h      *harness
	refuse func(node ident.Node, p *shard.Placement) bool
	mu     sync.Mutex
	mem    []byte
	at     int64
	times  []uint8 // how often each byte was put there
	placed int
}

func (m *memPlacer) Place(ctx context.Context, node ident.Node, p *shard.Placement) error {
	if err := p.Validate(uint64(len(m.mem))); err != nil {
		return err
	}
	if m.refuse != nil && m.refuse(node, p) {
		return oerr.Errorf("test", oerr.Busy, "no")
	}
	ep, _ := m.h.nodes.Endpoint(node, 0)
	dst := make([]byte, p.Read.Length)
	crcs, err := ep.Read(ctx, p.Read, dst)
	if err == nil {
		err = shard.CheckBlocks(p.Read.Blob, p.Read.Index, p.Read.Offset/shard.BlockSize, dst, crcs)
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range p.Pieces {
		m.put(int64(x.Window), dst[x.At:x.At+x.Len])
		m.placed += int(x.Len)
	}
	return nil
}

// batchPlacer is a memPlacer that takes batches, and refuses them as a whole.
type batchPlacer struct {
	*memPlacer
	batches atomic.Int64
}

func (*batchPlacer) PlacementLimits() (batch, inFlight int) { return 4, 48 }

func (b *batchPlacer) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) (err error) {
	b.batches.Add(1)
	if b.refuse != nil && slices.ContainsFunc(ps, func(p shard.Placement) bool { return b.refuse(node, &p) }) {
		return oerr.Errorf("test", oerr.Busy, "no")
	}
	for i := range ps {
		err = errors.Join(err, b.Place(ctx, node, &ps[i]))
	}
	return err
}

func (m *memPlacer) put(at int64, b []byte) {
	copy(m.mem[at:], b)
	for i := range b {
		m.times[at+int64(i)]++
	}
}

func (m *memPlacer) At(off int64) error { m.at = off; return nil }

func (m *memPlacer) Write(p []byte) (int, error) {
	m.put(m.at, p)
	m.at += int64(len(p))
	return len(p), nil
}

// readPlaced reads a range into memory that nodes may place it in.
func (h *harness) readPlaced(key string, off, n int64, refuse func(ident.Node, *shard.Placement) bool) (*memPlacer, error) {
	h.t.Helper()
	m := &memPlacer{h: h, mem: make([]byte, n), times: make([]uint8, n), refuse: refuse}
	return m, h.open(key).WriteRange(h.t.Context(), m, off, n)
}

func (m *memPlacer) expect(what string, want []byte) {
	m.h.t.Helper()
	if !bytes.Equal(m.mem, want) {
		m.h.t.Fatalf("%s: other bytes", what)
	}
	if i := bytes.IndexFunc(m.times, func(r rune) bool { return r != 1 }); i >= 0 {
		m.h.t.Fatalf("%s: byte %d was put in its place %d times", what, i, m.times[i])
	}
}

//test:race-soak
func TestHealthyBodiesArePlacedByTheirNodesAndTheRestIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		source := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24)})
		rng := rand.New(source)
		for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 2, M: 2}, {K: 4, M: 2}} {
			h := newHarness(t, p, 0)
			for _, size := range []int64{8<<10 + 1, 65536, 300_001, 2<<20 + 5, 9<<20 + 77} {
				body := make([]byte, size)
				source.Read(body)
				h.put("key", body)
				for try := range 5 {
					off := rng.Int64N(size)
					n := 1 + rng.Int64N(size-off)
					if try == 0 {
						off, n = 0, size
					}
					m, err := h.readPlaced("key", off, n, nil)
					if err != nil || m.placed != int(n) {
						t.Fatalf("%s, %d of %d bytes at %d: %d were placed, %v", p, n, size, off, m.placed, err)
					}
					m.expect("placed", body[off:off+n])
					refused := rng.Uint64()
					m, err = h.readPlaced("key", off, n, func(node ident.Node, p *shard.Placement) bool {
						return refused>>((uint64(node)*7+p.Read.Offset/shard.MaxPlacement)%64)&1 == 1
					})
					if err != nil {
						t.Fatalf("%s, %d of %d bytes at %d, some refused: %v", p, n, size, off, err)
					}
					m.expect("some refused", body[off:off+n])
				}
			}
		}
	})
}

func TestABlobInTroubleIsNotPlaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		body := bytes.Repeat([]byte("0123456789"), 30_000)
		v := h.put("key", body).Version
		view := h.source.View()
		node := view.Drives[view.PGs[v.Parts[0].Blob.PG].Drives[1]].Node
		h.dead.Store(node, true)
		m, err := h.readPlaced("key", 0, int64(len(body)), nil)
		if err != nil || m.placed != 0 {
			t.Errorf("a node that seems dead: %d bytes were placed, %v", m.placed, err)
		}
		m.expect("a node that seems dead", body)
		h.dead.Delete(node)
		if m, err = h.readPlaced("key", 0, int64(len(body)), nil); err != nil || m.placed != len(body) {
			t.Errorf("and alive again: %d bytes were placed, %v", m.placed, err)
		}
	})
}

func TestPlacingEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		body := make([]byte, 1<<20)
		h.put("key", body)
		ctx, cancel := context.WithCancel(t.Context())
		m := &memPlacer{h: h, mem: make([]byte, len(body)), times: make([]uint8, len(body))}
		m.refuse = func(ident.Node, *shard.Placement) bool { cancel(); return true }
		if err := h.open("key").WriteRange(ctx, m, 0, int64(len(body))); oerr.KindOf(err) != oerr.Canceled {
			t.Errorf("%v, expected it cancelled", err)
		}
	})
}

//test:race-soak
func TestPlacementsForOneNodeAreBatchedAndARefusedBatchIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		body := make([]byte, 12<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(body)
		h.put("key", body)
		for placed, refuse := range map[int]func(ident.Node, *shard.Placement) bool{
			12 << 20: nil,
			6 << 20:  func(_ ident.Node, p *shard.Placement) bool { return p.Read.Index == 1 },
		} {
			b := &batchPlacer{memPlacer: &memPlacer{h: h, mem: make([]byte, len(body)), times: make([]uint8, len(body)), refuse: refuse}}
			if err := h.open("key").WriteRange(t.Context(), b, 0, int64(len(body))); err != nil || b.placed != placed {
				t.Fatalf("%d bytes were placed, %v, expected %d", b.placed, err, placed)
			}
			b.expect("batches", body)
			if n := b.batches.Load(); refuse == nil && n != 4 {
				t.Errorf("%d batches, expected two for each data shard", n)
			}
		}
	})
}
