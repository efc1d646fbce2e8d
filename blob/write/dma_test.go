package write_test

import (
	"testing"

	"objstore/blob/blobtest"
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
		if testing.Short() && c.size > 20<<20 {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			h := blobtest.New(t, c.profile, 0)
			body := blobtest.RandomBody(1, c.size)
			src, dst := &blobtest.FakeDMA{T: t, Unreachable: c.unreachable}, &blobtest.FakeDMA{T: t, Unreachable: c.unreachable}
			h.PutByDMA("key", body, src)
			h.ExpectByDMA("key", 0, body, dst)
			for d, largest := range map[*blobtest.FakeDMA]int{src: c.put, dst: c.get} {
				if d.Largest != largest || (!c.unreachable && d.Total != c.size) {
					t.Errorf("%d bytes moved by DMA, at most %d at once; expected at most %d", d.Total, d.Largest, largest)
				}
			}
			h.Mem(h.Blob("key"), 0).Drop(h.Ref(h.Blob("key"), 0))
			h.ExpectByDMA("key", 70_001, body[70_001:c.size-3], &blobtest.FakeDMA{T: t})
		})
	}
}

func TestSlabsAreNotWideWhenMemoryIsShort(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
	bulk := h.Writer.Slabs.Bulk
	defer blobtest.Occupy(bulk, bulk.Capacity()/2-4<<20)()
	body, src := blobtest.RandomBody(1, 17<<20), &blobtest.FakeDMA{T: t}
	h.PutByDMA("key", body, src)
	h.Expect("key", body)
	if src.Largest != 2<<20 {
		t.Errorf("transfers of %d bytes, expected one stripe", src.Largest)
	}
}
