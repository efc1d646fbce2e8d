package rdma

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/adapter"
)

// rail is one device port. It stays in rotation while it is up; a device that fails fatally is given up as a whole and opened
// again, beside what cannot be closed of it.
type rail struct {
	railPlan
	f    *Fabric
	left *adapter.Unclosed[*opened]
	n    railCounters
	mu   struct {
		sync.Mutex
		open  *opened // nil while the device is closed
		why   error   // why it is down; nil while it is up
		port  verbs.Port
		addr  portAddress // as last read while the rail was up
		paths map[*path]struct{}
		stuck error // why something could not be destroyed, the last time that it happened
	}
}

// opened is an open device with the memory registered. Permits are its own: what a failed device never completes takes
// nothing from the one opened beside it.
type opened struct {
	dev    device
	pd     domain
	reg    registration
	limits verbs.Limits
	info   verbs.DeviceInfo
	bytes  *semaphore.Weighted // permits: bytes in flight into this device
	slots  *semaphore.Weighted // and READs
	flight atomic.Int64        // bytes

	// Both under the rail's lock.
	users  int           // endpoints: the device is closed when there are none
	unused chan struct{} // closed when the device has been given up and there are none
}

// Unused is closed when the device has been given up and nothing uses it.
func (o *opened) Unused() <-chan struct{} { return o.unused }

// Close closes what there is, in order; after an error the rest is left for the next call.
func (o *opened) Close() error {
	if err := o.reg.close(); err != nil {
		return err
	}
	if o.pd != nil {
		if err := o.pd.Close(); err != nil {
			return err
		}
		o.pd = nil
	}
	return o.dev.Close()
}

func errorsJoin(a, b error) error {
	if a == nil {
		return b
	}
	return errors.Join(a, b)
}

// openRail opens a rail for the first time: whatever is wrong with it is the operator's to know now.
func openRail(f *Fabric, plan railPlan) (*rail, error) {
	r := &rail{f: f, railPlan: plan, left: adapter.NewUnclosed[*opened]()}
	r.mu.paths = map[*path]struct{}{}
	r.mu.addr.sources = plan.sources
	o, err := r.openDevice()
	if err != nil {
		return nil, err
	}
	r.mu.open = o
	r.check(o)
	return r, nil
}

func (r *rail) openDevice() (*opened, error) {
	dev, err := r.f.lib.Open(r.cfg.Device)
	if err != nil {
		return nil, err
	}
	o := &opened{dev: dev, limits: dev.Limits(), info: dev.Info(), unused: make(chan struct{}),
		bytes: semaphore.NewWeighted(r.f.cfg.Inflight), slots: semaphore.NewWeighted(maxSlots)}
	if o.pd, err = dev.AllocDomain(); err == nil {
		o.reg, err = register(o.pd, r.f.cfg.Memory)
	}
	if err != nil {
		return nil, errorsJoin(err, r.abandon(o))
	}
	return o, nil
}

// abandon closes a device that was never in use.
func (r *rail) abandon(o *opened) error {
	close(o.unused)
	return r.left.Abandon(o)
}

// check looks at the port and the address, and takes the rail out of rotation or back.
func (r *rail) check(o *opened) {
	port, err := o.dev.Port(r.cfg.Port)
	if err == nil && port.State != verbs.PortActive {
		err = oerr.Errorf("rdma.port", oerr.Unavailable, "the port is %s", port.State)
	}
	var addr portAddress
	if err == nil {
		addr, err = r.readAddress(o.dev, port, r.f.cfg.PKey)
	}
	r.mu.Lock()
	if r.mu.open != o {
		r.mu.Unlock()
		return
	}
	was := r.mu.why
	r.mu.port, r.mu.why = port, err
	if err == nil {
		r.mu.addr = addr
	}
	paths := r.pathsLocked()
	r.mu.Unlock()
	switch {
	case err != nil && was == nil:
		r.f.event(Event{Kind: "rail_down", Rail: r.cfg.String(), Err: err})
		for _, p := range paths {
			p.drop(shard.ReasonNoRail, err)
		}
	case err == nil && was != nil:
		r.f.event(Event{Kind: "rail_up", Rail: r.cfg.String()})
		for _, p := range paths {
			p.wake() // a pause after failures goes on: a port that flaps is taken back more and more slowly
		}
	case err == nil:
		for _, p := range paths { // the MTU may have fallen below what was agreed, or an address changed
			p.dropUnfit(o, port.ActiveMTU, addr)
		}
	}
}

func (r *rail) pathsLocked() []*path {
	paths := make([]*path, 0, len(r.mu.paths))
	for p := range r.mu.paths {
		paths = append(paths, p)
	}
	return paths
}

// up returns why the rail is down, nil when it is up.
func (r *rail) up() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.open == nil && r.mu.why == nil {
		return errors.New("the device is closed")
	}
	return r.mu.why
}

func (r *rail) address() portAddress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.addr
}

// hold keeps the device open for an endpoint; unhold ends that.
func (r *rail) hold() (*opened, verbs.Port, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.mu.open == nil:
		return nil, verbs.Port{}, shard.Unmoved("rdma.rail", shard.ReasonNoRail, "device %s is closed", r.cfg)
	case r.mu.why != nil:
		return nil, verbs.Port{}, shard.Unmoved("rdma.rail", shard.ReasonNoRail, "device %s: %w", r.cfg, r.mu.why)
	}
	r.mu.open.users++
	return r.mu.open, r.mu.port, nil
}

func (r *rail) unhold(o *opened) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.users--; r.mu.open != o {
		r.unusedLocked(o)
	}
}

// giveUpLocked takes a device out of use. It is closed when the last endpoint on it is gone.
func (r *rail) giveUpLocked(o *opened) {
	r.mu.open = nil
	r.left.Add(o)
	r.unusedLocked(o)
}

func (r *rail) unusedLocked(o *opened) {
	if o.users == 0 {
		close(o.unused)
		r.left.Wake()
	}
}

// run watches the device until ctx ends, and opens it again after it failed.
func (r *rail) run(ctx context.Context) {
	var pace adapter.Pace
	pace.Opened(time.Now())
	for {
		r.mu.Lock()
		o := r.mu.open
		r.mu.Unlock()
		if o != nil {
			err := r.watch(ctx, o)
			if ctx.Err() != nil {
				return
			}
			r.down(o, err)
		}
		if !r.f.pause(ctx, pace.Next(time.Now())) {
			return
		}
		if r.reopen() {
			pace.Opened(time.Now())
		}
	}
}

// closer closes devices that were given up until ctx ends.
func (r *rail) closer(ctx context.Context) { r.left.Run(ctx, r.stuck) }

// stuck notes that something cannot be destroyed.
func (r *rail) stuck(err error) {
	r.mu.Lock()
	r.mu.stuck = err
	r.mu.Unlock()
	r.f.event(Event{Kind: "stuck", Rail: r.cfg.String(), Err: err})
}

// down takes the device away from everybody.
func (r *rail) down(o *opened, why error) {
	r.mu.Lock()
	r.mu.why = why
	r.giveUpLocked(o)
	paths := r.pathsLocked()
	r.mu.Unlock()
	r.f.event(Event{Kind: "rail_down", Rail: r.cfg.String(), Err: why})
	for _, p := range paths {
		p.drop(shard.ReasonNoRail, why)
	}
}

// reopen tries once to open the device again. Some of those before may stay open beside it (adapter.MaxUnclosed): memory that
// a queue pair of theirs may touch is not lent.
func (r *rail) reopen() bool {
	err := r.left.Full()
	var o *opened
	if err == nil {
		o, err = r.openDevice()
	}
	r.mu.Lock()
	r.mu.open, r.mu.why = o, err
	if err == nil {
		r.mu.why = errUnchecked
	}
	r.mu.Unlock()
	if err != nil {
		return false
	}
	r.n.reopened.Add(1)
	r.check(o)
	return true
}

var errUnchecked = errors.New("just opened")

// close closes the device, and what is left of those before it. No endpoint is left, or the error says what keeps it.
func (r *rail) close() error {
	r.mu.Lock()
	if o := r.mu.open; o != nil {
		r.giveUpLocked(o)
	}
	stuck := r.mu.stuck
	r.mu.Unlock()
	err := r.left.Close()
	if err == nil {
		return nil
	}
	if stuck != nil {
		err = fmt.Errorf("%w: %w", err, stuck)
	}
	return oerr.Errorf("rdma.close", oerr.Unavailable, "%s could not be closed, and may touch the transfer memory for as long as this process lives; end it: %w",
		r.cfg, err)
}

// watch takes the device's events until it is of no use any more.
func (r *rail) watch(ctx context.Context, o *opened) error {
	for {
		e, err := o.dev.NextEvent(ctx)
		if err != nil {
			return err
		}
		r.n.async.Add(1)
		switch e.Type {
		case verbs.EventDeviceFatal:
			return oerr.Errorf("rdma.event", oerr.Unavailable, "the device reported %s", e)
		case verbs.EventPortError, verbs.EventPortActive, verbs.EventGIDChange, verbs.EventLIDChange, verbs.EventPKeyChange, verbs.EventSMChange, verbs.EventClientReregister:
			r.check(o)
		}
		r.f.event(Event{Kind: "async", Rail: r.cfg.String(), Err: errors.New(e.String())})
	}
}

// recheck looks at the rail because something outside the device changed.
func (r *rail) recheck() {
	r.mu.Lock()
	o := r.mu.open
	r.mu.Unlock()
	if o != nil {
		r.check(o)
	}
}

const recheckEvery = 5 * time.Second // whatever the events say
