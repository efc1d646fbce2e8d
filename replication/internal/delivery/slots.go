package delivery

import (
	"context"

	"objstore/internal/base/fair"
)

// slotKind says from which share of the node an attempt's slot comes.
type slotKind int

const (
	// firstSlot is for a subscriber with nothing running. It has a share of its own, so that long
	// copies in a user's other buckets leave each bucket a slot.
	firstSlot slotKind = iota
	furtherSlot
	// The same two for attempts that follow a failure, which can be long copies too.
	firstProbeSlot
	furtherProbeSlot
	slotKinds
)

// grant is a slot that a run has waited for.
type grant struct {
	kind slotKind
	slot fair.Lease
}

// takeSlot returns a slot, or the zero Lease after it has queued for one. A run has at most one place
// in each queue, so buckets take turns. That place belongs to no task, so no key depends on it.
func (r *run) takeSlot(ctx context.Context, probe bool) (slot fair.Lease) {
	kind := furtherSlot
	pool := r.scanner.slots
	caller := r.caller
	switch {
	case probe && r.probing == 0:
		kind = firstProbeSlot
		pool = r.scanner.probes
		caller += " first"
	case probe:
		kind, pool = furtherProbeSlot, r.scanner.probes
	case r.queue.running == 0:
		kind, caller = firstSlot, caller+" first"
	}
	if r.spare.slot.Size() > 0 && probe == (r.spare.kind >= firstProbeSlot) {
		slot, r.spare = r.spare.slot, grant{}
		return slot
	}
	if r.queued[kind] {
		return slot
	}
	slot, ok := pool.TryAcquire(caller, 1)
	if !ok {
		r.queued[kind] = true
		r.goroutines.Go(func() {
			if slot, err := pool.Acquire(ctx, caller, 1); err == nil { // or the run has ended
				r.granted <- grant{kind, slot}
			}
		})
	}
	return slot
}

// releaseSlots returns the slots that an ended run has not used.
func (r *run) releaseSlots() {
	r.spare.slot.Release()
	for len(r.granted) > 0 {
		g := <-r.granted
		g.slot.Release()
	}
	for len(r.finished) > 0 {
		done := <-r.finished
		done.slot.Release()
	}
}

// Parallel returns how many slots the subscriber may use for one kind of work.
func (s *Subscription) Parallel() int { return s.group.scanner.cfg.Slots / subscriberShare }

// BorrowSlot takes another slot for a running attempt, if its author's share has one that no attempt
// waits for. It is safe for concurrent use.
func (s *Subscription) BorrowSlot() (fair.Lease, bool) {
	return s.group.scanner.slots.TryAcquire(fair.Name(s.Target.Name, s.Subscriber.Author), 1)
}
