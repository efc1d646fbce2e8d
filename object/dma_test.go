package object

import (
	"testing"

	"objstore/erasure"
)

//test:race-soak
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
				if d.largest != largest || (!c.unreachable && d.total != c.size) {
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
	bulk := h.e.writer.Slabs.Bulk
	defer occupy(bulk, bulk.Capacity()/2-4<<20)()
	body, src := randomBody(1, 17<<20), &fakeDMA{t: t}
	h.putByDMA("key", body, src)
	h.expect("key", body)
	if src.largest != 2<<20 {
		t.Errorf("transfers of %d bytes, expected one stripe", src.largest)
	}
}
