package dc

import (
	"context"
	"errors"
	"math/rand/v2"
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
	o, err := f.leaseBestPort(ctx, wait, s)
	if err != nil {
		if errors.Is(err, ErrBusy) {
			f.count.busy.Add(1)
		}
		return nil, err
	}
	f.count.leases.Add(1)
	return o, nil
}

// leaseBestPort takes one of the best ports at random: taking turns would pin each of two
// alternating clients to one port. If a port cannot resolve the peer, it tries the next.
func (f *Fabric) leaseBestPort(ctx, wait context.Context, s Spec) (*Order, error) {
	to := s.Peer.dest()
	var unresolved error
	for range f.ports.Ports {
		choice, err := f.ports.Choose(to)
		if err != nil {
			return nil, err
		}
		if unresolved != nil && choice.Failing {
			break
		}
		for _, p := range choice.Avoided {
			f.probePathIfDue(p, s)
		}
		p := choice.Best[rand.IntN(len(choice.Best))]
		d, err := p.Current()
		if err != nil {
			return nil, clientport.DownBecause(err)
		}
		o, err := d.lease(ctx, wait, s)
		if !clientport.Unresolved(err) {
			return o, err
		}
		f.ports.Health.Failed(p.PathTo(to), s.Peer.Target, s.Began)
		unresolved = &PortError{Port: p.Name.String(), Err: err}
	}
	return nil, unresolved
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

// executeInTurn implements staged.Link.
func (o *Order) executeInTurn(ctx context.Context, postBy time.Time, batch []staged.Request) error {
	if o.spec.Peer.selfTest {
		return o.execute(ctx, postBy, batch)
	}
	err := o.inTurn(ctx, postBy, func() error { return o.execute(ctx, postBy, batch) })
	if err == nil {
		o.on.port.Bytes.Add(clientport.BytesOf(batch))
	}
	return err
}

// inTurn calls run, which borrows one initiator, within the client's share of the initiators. An
// unreachable client holds each of its initiators for about three seconds, so in a single queue
// everybody would wait behind its whole burst.
//
// One address may hold three times as many as remain free: of 64 initiators, the first busy client
// gets 48, a second 12 and a third 3 (see fair.Pool).
func (o *Order) inTurn(ctx context.Context, postBy time.Time, run func() error) error {
	turn, ok := o.on.turns.TryAcquire(o.caller, 1)
	if !ok {
		if err := staged.MayPost(ctx, postBy); err != nil {
			return err
		}
		wait, cancel := context.WithDeadline(ctx, postBy)
		defer cancel()
		var err error
		if turn, err = o.on.turns.Acquire(wait, o.caller, 1); err != nil {
			return o.on.downOr(ErrBusy)
		}
	}
	defer turn.Release()
	return o.f.ports.Health.Attempt(ctx, o.on.port.PathTo(o.spec.Peer.dest()), o.spec.Peer.Target, run)
}

// downOr explains a wait for an initiator that was in vain. A port that is down restarts none.
func (d *device) downOr(err error) error {
	if why := d.port.Status().Err; why != nil {
		return clientport.DownBecause(why)
	}
	return err
}

// borrowInitiator waits in arrival order for an initiator, and returns it only if posting is still permitted.
func (o *Order) borrowInitiator(ctx context.Context, postBy time.Time) (*initiator, error) {
	if err := staged.MayPost(ctx, postBy); err != nil {
		return nil, err
	}
	in, err := o.on.takeInitiator(ctx, postBy)
	if err != nil {
		return nil, o.on.downOr(err)
	}
	if err := staged.MayPost(ctx, postBy); err != nil {
		o.on.free <- in
		return nil, err
	}
	return in, nil
}
