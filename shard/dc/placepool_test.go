package dc

import (
	"testing"

	"objstore/internal/verbs"
)

func TestPlacementMemoryIsNeitherLentNorUnmappedUnderADrive(t *testing.T) {
	f := &Fabric{staging: must(newStaging(8*slotSize, 0))(t)}
	s := f.staging
	defer s.mem.Close()
	pool := must(f.ReservePlacementPool(t.Context(), 100))(t)
	if pool.Slots() != 4 || len(s.free) != 4 {
		t.Fatalf("%d slots are reserved and %d free, expected 4 each", pool.Slots(), len(s.free))
	}
	for len(s.free) > 0 {
		if _, shared := verbs.OffsetIn(pool.region, s.slot(<-s.free)); shared {
			t.Error("a reserved slot was lent")
		}
	}
	hung := must(pool.Get(t.Context(), 1))(t)
	defer hung.Release()
	if err := s.close(); err != nil {
		t.Error(err)
	}
	hung.B[0] = 1 // faults if the memory was unmapped
}
