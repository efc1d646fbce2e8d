package dc

import (
	"context"
	"sync"
	"sync/atomic"

	"objstore/internal/base/fair"
	"objstore/internal/verbs"
)

// SlotSize is the bytes of one slot of staging memory, which is one work request at most.
const SlotSize = slotSize

// Staging is a node's staging memory: mapped once, lent in slots of SlotSize, one budget for all that moves bodies to and
// from clients' memory. Whoever lends from it registers Memory with an adapter of its own. Safe for concurrent use.
type Staging struct {
	s       *staging
	waiting atomic.Int64 // transfers whose client has used up its share

	mu struct {
		sync.Mutex
		shares *fair.Pool
		slots  int // its capacity
	}
}

// NewStaging maps memory for a node without a Fabric, on the NUMA nodes of the given adapters. The caller closes it,
// after all regions of it.
func NewStaging(bytes int64, near ...verbs.DeviceInfo) (*Staging, error) {
	s, err := newStaging(bytes, 0, near...)
	if err != nil {
		return nil, err
	}
	return &Staging{s: s}, nil
}

// Staging is the Fabric's. It ends with the Fabric: regions of it are closed before.
func (f *Fabric) Staging() *Staging { return f.shared }

// Take gets one slot, waiting until ctx ends (ErrStaging), and up to most in all while nobody has to wait for them.
func (s *Staging) Take(ctx context.Context, most int) ([]int, error) { return s.s.take(ctx, most) }

// TakeSpare gets a slot without waiting, and only while more than a quarter of them are free.
func (s *Staging) TakeSpare() (slot int, ok bool) { return s.s.takeSpare() }

// Contended reports whether a Take is waiting for a slot.
func (s *Staging) Contended() bool { return len(s.s.free) == 0 && s.s.waiting.Load() > 0 }

// Put gives slots back: no adapter touches them any more.
func (s *Staging) Put(slots []int) { s.s.put(slots) }

// Slot is a slot's memory, which begins Offset(i) bytes into Memory.
func (s *Staging) Slot(i int) []byte { return s.s.slot(i) }

// Offset is where a slot begins in Memory, in bytes.
func (s *Staging) Offset(i int) int { return i * slotSize }

// Memory is what has to be registered.
func (s *Staging) Memory() *verbs.Memory { return s.s.mem }

// Bytes returns the size of all slots and of the free ones.
func (s *Staging) Bytes() (all, free int64) {
	return int64(s.s.slots) * slotSize, s.s.freeBytes()
}

// Close unmaps memory that NewStaging made.
func (s *Staging) Close() error { return s.s.mem.Close() }
