//go:build unported

package object

import (
	"bytes"
	"io"
	"testing"

	"objstore/erasure"
	"objstore/internal/verbs"
	"objstore/shard"
)

// fakeDMA is a body that records the size of each transfer by DMA.
type fakeDMA struct {
	bytes.Buffer
	t           *testing.T
	unreachable bool
	largest     int
	total       int
}

func (d *fakeDMA) Reaches(*shard.Buf) bool { return !d.unreachable }

func (d *fakeDMA) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return d.transfer(buf, pieces, func(p []byte) (int, error) { return io.ReadFull(d, p) })
}

func (d *fakeDMA) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return d.transfer(buf, pieces, d.Write)
}

func (d *fakeDMA) transfer(buf *shard.Buf, pieces [][]byte, move func([]byte) (int, error)) error {
	size := 0
	for _, p := range pieces {
		if _, ok := verbs.OffsetIn(buf.B, p); !ok {
			d.t.Error("a piece lies outside its buffer")
		}
		if _, err := move(p); err != nil {
			return err
		}
		size += len(p)
	}
	d.largest, d.total = max(d.largest, size), d.total+size
	return nil
}

func (h *harness) putByDMA(key string, body []byte, src *fakeDMA) {
	h.t.Helper()
	src.Write(body)
	req := h.request(key, body)
	req.Body.Reader, req.Body.Pulled = src, true
	if res, err := h.e.Put(h.t.Context(), req); err != nil || res.Version.ETag != etagOf(body) {
		h.t.Fatalf("put of %d bytes: %+v, %v", len(body), res, err)
	}
}

func (h *harness) expectByDMA(key string, off int, want []byte, dst *fakeDMA) {
	h.t.Helper()
	if err := h.open(key).WriteRange(h.t.Context(), dst, int64(off), int64(len(want))); err != nil || !bytes.Equal(dst.Bytes(), want) {
		h.t.Fatalf("read of %d bytes at %d: %v, or wrong bytes", len(want), off, err)
	}
}

func TestBodiesMoveByDMAInSlabsThatSuitTheirSize(t *testing.T) {
	for _, c := range []struct {
		name           string
		profile        erasure.Profile
		size, put, get int // the last two: the largest transfer
		unreachable    bool
	}{
		{"one slab", erasure.Profile{K: 2, M: 2}, 300_001, 300_001, 300_001, false},
		{"small cells", erasure.Profile{K: 2, M: 2}, 5<<20 + 7, 5<<20 + 7, 5<<20 + 7, false},
		{"wide slabs", erasure.Profile{K: 2, M: 2}, 17<<20 + 7, 8 << 20, 8 << 20, false},
		{"wide slabs of copies", erasure.Profile{K: 1, M: 2}, 9 << 20, 4 << 20, 4 << 20, false},
		{"a wide slab would not fit a buffer", erasure.Profile{K: 3, M: 6}, 25 << 20, 3 << 20, 3 << 20, false},
		{"unregistered buffers", erasure.Profile{K: 2, M: 2}, 17<<20 + 7, 0, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHarness(t, c.profile, 0)
			body := randomBody(1, c.size)
			src, dst := &fakeDMA{t: t, unreachable: c.unreachable}, &fakeDMA{t: t, unreachable: c.unreachable}
			h.putByDMA("key", body, src)
			h.expectByDMA("key", 0, body, dst)
			for d, largest := range map[*fakeDMA]int{src: c.put, dst: c.get} {
				if d.largest != largest || !c.unreachable && d.total != c.size {
					t.Errorf("%d bytes moved by DMA, at most %d at once; expected at most %d", d.total, d.largest, largest)
				}
			}
			h.mem(h.blob("key"), 0).Drop(h.ref(h.blob("key"), 0))
			h.expectByDMA("key", 70_001, body[70_001:c.size-3], &fakeDMA{t: t})
		})
	}
}

func TestSlabsAreNotWideWhenMemoryIsShort(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
	defer h.e.admit.put.bulk.try("", h.e.admit.put.bulk.size/2-4<<20).release()
	h.e.admit.rebuild = newGate(4 << 20)
	body, src, dst := randomBody(1, 17<<20), &fakeDMA{t: t}, &fakeDMA{t: t}
	h.putByDMA("key", body, src)
	h.expectByDMA("key", 0, body, dst)
	if src.largest != 2<<20 || dst.largest != 2<<20 {
		t.Errorf("transfers of %d and %d bytes, expected one stripe", src.largest, dst.largest)
	}
}
