package dc

import (
	"context"
	"errors"
	"fmt"

	"objstore/internal/verbs"
	"objstore/shard"
)

// PlacementPool is staging memory that is set aside for direct placement. Slots will not do for
// that: a drive that reads straight into the memory may hang, so the memory needs a reference
// count, and one large read needs it in one piece. Every buffer is a whole number of slots, so a
// request for one slot never fails because of fragmentation.
type PlacementPool struct {
	pool   *shard.Pool
	region []byte
}

// ErrFragmented means that a PlacementPool has enough free memory, but not in one piece.
var ErrFragmented = errors.New("the staging memory is fragmented")

// ReservePlacementPool takes that many slots, but at most half of all, out of the staging memory for
// the life of the Fabric. Call it before clients are served. Later calls return the same pool.
func (f *Fabric) ReservePlacementPool(ctx context.Context, slots int) (*PlacementPool, error) {
	s := f.staging
	if p := s.placement.Load(); p != nil {
		return p, nil
	}
	slots = min(max(slots, 1), s.slots/2)
	first := s.slots - slots
	var reserved, others []int
	defer func() { s.put(others) }()
	for len(reserved) < slots {
		select {
		case slot := <-s.free:
			if slot >= first {
				reserved = append(reserved, slot)
			} else {
				others = append(others, slot)
			}
		case <-ctx.Done():
			s.put(reserved)
			return nil, fmt.Errorf("reserving memory for direct placement: %w", ErrStaging)
		}
	}
	region := s.mem.Bytes()[first*slotSize : s.slots*slotSize]
	p := &PlacementPool{pool: shard.NewPoolIn(region, int64(len(region))), region: region}
	s.placement.Store(p)
	return p, nil
}

// Slots returns the size of the pool.
func (p *PlacementPool) Slots() int { return len(p.region) / slotSize }

// SlotsFor returns how many slots a buffer of n bytes takes.
func (p *PlacementPool) SlotsFor(n int) int { return shard.BufSize(max(n, slotSize)) / slotSize }

// Get returns a registered buffer of at least n bytes, which the caller releases. It fails with
// ErrFragmented, or with ErrStaging if ctx ends before there is room.
func (p *PlacementPool) Get(ctx context.Context, n int) (*shard.Buf, error) {
	buf, err := p.pool.Get(ctx, max(n, slotSize))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStaging, err)
	}
	if _, inside := verbs.OffsetIn(p.region, buf.B); !inside {
		buf.Release()
		return nil, ErrFragmented
	}
	return buf, nil
}
