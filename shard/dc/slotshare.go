package dc

import (
	"context"
	"sync"

	"objstore/internal/base/fair"
)

// StagingShare lends staging memory to one transfer, within the share of its client's address.
//
// A transfer takes a slot before it waits for the adapter. Without shares, a burst from an
// unreachable client would hold every slot until the adapter gave up. A StagingShare is safe for
// concurrent use.
type StagingShare struct {
	staging *Staging
	shares  *fair.Pool
	caller  string

	mu struct {
		sync.Mutex
		leases []fair.Lease // one for each slot
	}
}

// ShareOf returns the lender for one transfer of a client, which the caller closes.
func (s *Staging) ShareOf(client string) *StagingShare {
	slots := s.s.slots
	if p := s.s.placement.Load(); p != nil {
		slots -= p.Slots()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.slots != slots { // at first, and once the placement pool has been reserved
		s.mu.shares, s.mu.slots = fair.New(int64(slots)), slots
	}
	return &StagingShare{staging: s, shares: s.mu.shares, caller: client}
}

// Take gets exactly one slot, waiting until ctx ends (ErrStaging).
func (s *StagingShare) Take(ctx context.Context, _ int) ([]int, error) {
	lease, ok := s.shares.TryAcquire(s.caller, 1)
	if !ok {
		s.staging.waiting.Add(1)
		var err error
		lease, err = s.shares.Acquire(ctx, s.caller, 1)
		s.staging.waiting.Add(-1)
		if err != nil {
			return nil, ErrStaging
		}
	}
	slots, err := s.staging.Take(ctx, 1)
	s.keepIf(err == nil, lease)
	return slots, err
}

// TakeSpare is Staging.TakeSpare within the share.
func (s *StagingShare) TakeSpare() (slot int, ok bool) {
	lease, ok := s.shares.TryAcquire(s.caller, 1)
	if ok {
		slot, ok = s.staging.TakeSpare()
		s.keepIf(ok, lease)
	}
	return slot, ok
}

func (s *StagingShare) keepIf(gotSlot bool, lease fair.Lease) {
	if !gotSlot {
		lease.Release()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.leases = append(s.mu.leases, lease)
}

// Contended reports whether any transfer is waiting for a slot or for its share.
func (s *StagingShare) Contended() bool { return s.staging.waiting.Load() > 0 || s.staging.Contended() }

// Put gives slots back: no adapter touches them any more.
func (s *StagingShare) Put(slots []int) {
	s.staging.Put(slots)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shrinkLocked(len(s.mu.leases) - len(slots))
}

// Slot is a slot's memory.
func (s *StagingShare) Slot(i int) []byte { return s.staging.Slot(i) }

// Close stops counting the transfer's quarantined slots against its client.
func (s *StagingShare) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shrinkLocked(0)
}

func (s *StagingShare) shrinkLocked(keep int) {
	for i := keep; i < len(s.mu.leases); i++ {
		s.mu.leases[i].Release()
	}
	s.mu.leases = s.mu.leases[:keep]
}
