package dc

import (
	"context"
	"sync/atomic"

	"objstore/internal/verbs"
)

// staging is memory that adapters reach, mapped and registered once, lent in slots of slotSize. Behind the slots lie
// small pieces of probeSize, one for each initiator.
type staging struct {
	mem   *verbs.Memory
	slots int
	free  chan int // numbers of free slots

	waiting atomic.Int64 // calls of take that found no spare slot

	placement atomic.Pointer[PlacementPool] // the last slots, if they are reserved
}

func newStaging(bytes int64, probes int, near ...verbs.DeviceInfo) (*staging, error) {
	n := int(bytes / slotSize)
	mem, err := verbs.NewMemory(verbs.MemoryNear(n*slotSize+probes*probeSize, near...))
	if err != nil {
		return nil, err
	}
	s := &staging{mem: mem, slots: n, free: make(chan int, n)}
	for i := range n {
		s.free <- i
	}
	return s, nil
}

// take gets one slot, waiting until ctx ends, and up to most in all while nobody has to wait for them.
func (s *staging) take(ctx context.Context, most int) ([]int, error) {
	first, ok := s.takeSpare()
	if !ok {
		s.waiting.Add(1)
		defer s.waiting.Add(-1)
		select {
		case first = <-s.free: // a channel serves its receivers in arrival order
		case <-ctx.Done():
			return nil, ErrStaging
		}
	}
	got := []int{first}
	for len(got) < most {
		i, ok := s.takeSpare()
		if !ok {
			break
		}
		got = append(got, i)
	}
	return got, nil
}

// takeSpare gets a slot without waiting. It leaves the last quarter to transfers that have none.
func (s *staging) takeSpare() (slot int, ok bool) {
	slots := s.slots
	if p := s.placement.Load(); p != nil {
		slots -= p.Slots()
	}
	if len(s.free) > slots/4 {
		select {
		case slot = <-s.free:
			return slot, true
		default:
		}
	}
	return 0, false
}

func (s *staging) put(slots []int) {
	for _, i := range slots {
		s.free <- i // has room for all of them
	}
}

func (s *staging) slot(i int) []byte {
	return s.mem.Bytes()[i*slotSize : (i+1)*slotSize : (i+1)*slotSize]
}

func (s *staging) probeOffset(i int) int { return s.slots*slotSize + i*probeSize }

func (s *staging) freeBytes() int64 {
	free := int64(len(s.free)) * slotSize
	if p := s.placement.Load(); p != nil {
		free += p.pool.Budget() - p.pool.InUse()
	}
	return free
}

// close unmaps the memory, unless a drive that hangs in a read may still write to it.
func (s *staging) close() error {
	if p := s.placement.Load(); p != nil {
		if p.pool.Close(); p.pool.InUse() > 0 {
			return nil
		}
	}
	return s.mem.Close()
}
