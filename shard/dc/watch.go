package dc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

var (
	errClosed   = errors.New("the device is closed")
	errAllStuck = errors.New("every initiator of the device before could not be stopped; restart the node")
)

// downBecause is ErrDown with its reason.
func downBecause(why error) error {
	if why == nil {
		return ErrDown
	}
	return fmt.Errorf("%w: %w", ErrDown, why)
}

// watch keeps an eye on the rail until ctx ends: on the port, and on the device, which is opened again after it failed. It is
// the only one that opens devices and gives them up once the fabric is open.
func (r *rail) watch(ctx context.Context) {
	var pace adapter.Pace
	pace.Opened(time.Now())
	for {
		if d := r.current(); d != nil {
			why := r.follow(ctx, d)
			if ctx.Err() != nil {
				return
			}
			r.giveUp(ctx, d, why)
		}
		pause(ctx, pace.Next(time.Now()))
		if ctx.Err() != nil {
			return
		}
		if r.reopen() {
			pace.Opened(time.Now())
		}
	}
}

// follow returns why the device is of no use any more.
func (r *rail) follow(ctx context.Context, d *device) error {
	for ctx.Err() == nil {
		wait, cancel := context.WithTimeout(ctx, portCheck)
		e, err := d.dev.NextEvent(wait)
		over := wait.Err() != nil
		cancel()
		switch {
		case err == nil && e.Type == verbs.EventDeviceFatal:
			return oerr.Errorf("dc.event", oerr.Unavailable, "%s reported %s", r.name(), e)
		case err != nil && !over:
			return err
		}
		before := r.reason()
		_ = r.refresh(d) // it is in the rail's state
		r.testIfDue(d)
		r.report(before)
	}
	return ctx.Err()
}

// giveUp takes a device that failed away from everybody: orders are stopped, and when they have ended, which they do by their
// deadlines, it is closed.
func (r *rail) giveUp(ctx context.Context, d *device, why error) {
	r.mu.Lock()
	r.mu.open, r.mu.why = nil, why
	r.gate.Reset()
	r.left.Add(d)
	if d.users == 0 {
		close(d.unused)
	}
	r.mu.Unlock()
	r.failed.Add(1)
	r.fabric.event(Event{Kind: EventRail, Rail: r.name(), Err: why})
	d.cancel(why)
	limit := time.NewTimer(closeWait)
	defer limit.Stop()
	select {
	case <-d.unused:
	case <-limit.C:
	case <-ctx.Done(): // the fabric closes it
	}
	r.left.Wake()
}

// abandon closes a device that was never in use.
func (r *rail) abandon(d *device) error {
	close(d.unused)
	return r.left.Abandon(d)
}

// closer closes devices that were given up until ctx ends.
func (r *rail) closer(ctx context.Context) {
	r.left.Run(ctx, func(err error) { r.fabric.event(Event{Kind: EventStuck, Rail: r.name(), Err: err}) })
}

// reopen tries once to open the device again. Some of those before may stay open beside it (adapter.MaxUnclosed): nothing is
// posted there, and memory that one of them may touch is not lent.
func (r *rail) reopen() bool {
	err := r.mayReopen()
	var d *device
	var reason error
	if err == nil {
		d, reason, err = r.openDevice()
	}
	if err != nil {
		r.mu.Lock()
		r.mu.why = err
		r.mu.Unlock()
		return false
	}
	before := r.reason()
	r.install(d, reason)
	d.mender.Go(d.mend)
	r.testIfDue(d)
	r.reopened.Add(1)
	r.report(before)
	return true
}

func (r *rail) mayReopen() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.left.List() {
		if d.users > 0 {
			return errors.New("the device failed, and an order that used it has not ended")
		}
	}
	return r.left.Full()
}

// takenProbes are the probe buffers that an initiator of an earlier device may still touch.
func (r *rail) takenProbes() map[int]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := map[int]bool{}
	for _, d := range r.left.List() {
		for _, in := range d.all {
			if in.stuck {
				taken[in.index] = true
			}
		}
	}
	return taken
}
