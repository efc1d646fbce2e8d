package dc

import (
	"context"
	"errors"
	"time"
)

// Spec is what an order is for.
type Spec struct {
	Peer   Peer
	Window Window
	Began  time.Time // when the request's headers had been read: the deadlines count from here
	// Budget, when it is not zero, stands for both PostWindow and KillAfter: an order of another node has less time.
	Budget time.Duration
}

// limits are when nothing is posted any more, and when what was posted is stopped.
func (s *Spec) limits() (post, kill time.Time) {
	if s.Budget > 0 {
		end := s.Began.Add(s.Budget)
		return end, end
	}
	return s.Began.Add(PostWindow), s.Began.Add(KillAfter)
}

// Lease takes an initiator, staging memory and an address handle for one transfer, waiting for them shortly. It refuses
// with ErrLate, ErrDown, ErrBusy, ErrStaging or ErrUnreachable, having taken nothing. When ctx ends, the order stops.
func (f *Fabric) Lease(ctx context.Context, s Spec) (*Order, error) {
	post, _ := s.limits()
	left := time.Until(post)
	if left <= 0 {
		return nil, ErrLate
	}
	wait, cancel := context.WithTimeout(ctx, min(leaseWait, left))
	defer cancel()
	f.mu.Lock()
	if f.mu.closed {
		f.mu.Unlock()
		return nil, ErrDown
	}
	f.orders.Add(1)
	f.mu.Unlock()
	o, err := f.lease(ctx, wait, s)
	if err != nil {
		f.orders.Done()
		if errors.Is(err, ErrBusy) || errors.Is(err, ErrStaging) {
			f.count.busy.Add(1)
		}
		return nil, err
	}
	f.count.leases.Add(1)
	return o, nil
}

func (f *Fabric) lease(ctx, wait context.Context, s Spec) (*Order, error) {
	r, err := f.railFor(s.Peer)
	if err != nil {
		return nil, err
	}
	d, err := r.enter()
	if err != nil {
		return nil, err
	}
	o, err := d.lease(ctx, wait, s)
	if err != nil {
		d.leave()
	}
	return o, err
}

func (d *device) lease(ctx, wait context.Context, s Spec) (*Order, error) {
	f := d.rail.fabric
	h, err := d.handles.acquire(wait, s.Peer)
	if err != nil {
		return nil, err
	}
	most := int(min((s.Window.Size+slotSize-1)/slotSize, orderSlots))
	slots, err := f.staging.take(wait, max(most, 1))
	if err != nil {
		d.handles.release(h)
		return nil, err
	}
	in, err := d.takeInitiator(wait)
	if err != nil {
		f.staging.put(slots)
		d.handles.release(h)
		return nil, err
	}
	return newOrder(ctx, f, in, h, slots, s), nil
}
