package dc

import (
	"context"
	"errors"
	"time"

	"objstore/shard/internal/clientport"
	"objstore/shard/internal/staged"
)

// Spec is what an order is for.
type Spec struct {
	Peer   Peer
	Window Window
	Began  time.Time // when the request's headers had been read: the deadlines count from here
	// Budget, when it is not zero, stands for both PostWindow and KillAfter: an order of another node has less time.
	Budget time.Duration
}

// resolveWait bounds the wait for an address handle. The kernel gives up on a silent address after about a second.
const resolveWait = 3 * time.Second

// Lease picks a port and resolves the peer's address for one transfer. It refuses with ErrLate, ErrDown, ErrBusy or
// ErrUnreachable, having taken nothing. When ctx ends, the order stops.
func (f *Fabric) Lease(ctx context.Context, s Spec) (*Order, error) {
	guard, limit := s.guard(ctx), resolveWait
	if guard.Expired() {
		return nil, ErrLate
	}
	if !guard.Extensible() {
		limit = min(limit, time.Until(guard.Deadline()))
	}
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	d, err := f.ports.Pick(s.Peer.dest())
	if err != nil {
		return nil, err
	}
	o, err := d.lease(ctx, wait, s)
	if err != nil {
		if errors.Is(err, ErrBusy) {
			f.count.busy.Add(1)
		}
		return nil, err
	}
	f.count.leases.Add(1)
	return o, nil
}

func (d *device) lease(ctx, wait context.Context, s Spec) (*Order, error) {
	if err := d.f.ports.Enter(); err != nil {
		return nil, err
	}
	hold, err := d.Hold()
	if err != nil {
		d.f.ports.Leave()
		return nil, clientport.DownBecause(err)
	}
	h, err := d.handles.acquire(wait, s.Peer)
	if err != nil {
		hold.Release()
		d.f.ports.Leave()
		return nil, err
	}
	return newOrder(ctx, d, hold, h, s), nil
}

// borrowInitiator waits in arrival order for an initiator, and returns it only if posting is still permitted.
func (o *Order) borrowInitiator(ctx context.Context, postBy time.Time) (*initiator, error) {
	if err := staged.MayPost(ctx, postBy); err != nil {
		return nil, err
	}
	in, err := o.on.takeInitiator(ctx, postBy)
	if err != nil {
		if why := o.on.port.Status().Err; why != nil { // a port that is down restarts no initiator
			return nil, clientport.DownBecause(why)
		}
		return nil, err
	}
	if err := staged.MayPost(ctx, postBy); err != nil {
		o.on.free <- in
		return nil, err
	}
	return in, nil
}
