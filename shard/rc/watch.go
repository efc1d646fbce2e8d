package rc

import (
	"context"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

// watch keeps an eye on the device until ctx ends: on its events, and every portCheck on the port.
func (r *rail) watch(ctx context.Context) {
	var pace adapter.Pace
	pace.Opened(time.Now())
	for ctx.Err() == nil {
		r.mu.Lock()
		o := r.mu.open
		r.mu.Unlock()
		if o != nil {
			r.down(ctx, o, r.follow(ctx, o))
		}
		if ctx.Err() == nil {
			r.reopen(ctx, &pace)
		}
	}
}

// follow returns why the device is of no use any more, nil when ctx ended.
func (r *rail) follow(ctx context.Context, o *opened) error {
	for {
		wait, cancel := context.WithTimeout(ctx, portCheck)
		e, err := o.dev.NextEvent(wait)
		over := wait.Err() != nil
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil && e.Type == verbs.EventDeviceFatal:
			return oerr.Errorf("rc.event", oerr.Unavailable, "%s reported %s", r.name(), e)
		case err != nil && !over:
			return err
		}
		r.check(o)
	}
}

// check looks at the port, tests it if that is due, and reports a change.
func (r *rail) check(o *opened) {
	before := r.reason()
	r.refresh(o)
	r.testIfDue()
	r.report(before)
}

// down takes a device that failed away from everybody and closes it; nil is the end of the fabric, which does that itself.
func (r *rail) down(ctx context.Context, o *opened, why error) {
	if why == nil {
		return
	}
	r.mu.Lock()
	r.mu.why = why
	r.gate.Reset()
	r.giveUpLocked(o)
	r.mu.Unlock()
	r.failed.Add(1)
	r.f.event(Event{Kind: EventRail, Rail: r.name(), Err: why})
	r.endAll(why)
	limit := time.NewTimer(closeWait)
	defer limit.Stop()
	select {
	case <-o.unused:
	case <-limit.C: // its queue pairs keep what they may touch; another device is opened beside it
	case <-ctx.Done(): // the fabric closes it
	}
	r.left.Wake()
}

// abandon closes a device that was never in use.
func (r *rail) abandon(o *opened) error {
	close(o.unused)
	return r.left.Abandon(o)
}

// closer closes devices that were given up until ctx ends.
func (r *rail) closer(ctx context.Context) {
	r.left.Run(ctx, func(err error) { r.f.event(Event{Kind: EventStuck, Rail: r.name(), Err: err}) })
}

// reopen tries until the device is open again.
func (r *rail) reopen(ctx context.Context, pace *adapter.Pace) {
	timer := time.NewTimer(pace.Next(time.Now()))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		o, err := r.openAgain()
		r.mu.Lock()
		if err == nil {
			r.mu.open, r.mu.why = o, errPortDown
		} else {
			r.mu.why = err
		}
		r.mu.Unlock()
		if err == nil {
			pace.Opened(time.Now())
			r.check(o) // a port that is not active yet is looked at again
			r.reopened.Add(1)
			return
		}
		timer.Reset(pace.Next(time.Now()))
	}
}

// openAgain opens the device unless too many that failed are still open.
func (r *rail) openAgain() (*opened, error) {
	if err := r.left.Full(); err != nil {
		return nil, err
	}
	return r.openDevice()
}
