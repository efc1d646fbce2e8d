package rdma

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/rdmadev"
)

// recheckEvery is the time between checks of a rail, whatever the events say.
const recheckEvery = 5 * time.Second

// rail is one device port. It stays in rotation while its device is open and its port is up.
type rail struct {
	railPlan
	f   *Fabric
	dev *rdmadev.Supervisor[*opened]
	n   railCounters
	mu  struct {
		sync.Mutex
		why   error // why it is down, as of the last check or device failure; nil while it is up
		port  verbs.Port
		addr  portAddress // as last read while the rail was up
		paths map[*path]struct{}
	}
}

// opened is an open device with the memory registered. Permits are its own: what a failed device never completes takes
// nothing from the one opened beside it.
type opened struct {
	*rdmadev.Device
	slabs  []region            // one for each slab of the memory
	bytes  *semaphore.Weighted // permits: bytes in flight into this device
	slots  *semaphore.Weighted // and READs
	flight atomic.Int64        // bytes
}

// openRail opens a rail for the first time: whatever is wrong with it is the operator's to know now.
func openRail(f *Fabric, plan railPlan) (*rail, error) {
	r := &rail{f: f, railPlan: plan}
	r.mu.paths = map[*path]struct{}{}
	r.mu.addr.sources = plan.sources
	r.dev = rdmadev.New(rdmadev.Config[*opened]{
		Library: f.lib, Device: r.cfg.Device, Name: r.cfg.String(),
		Poll: recheckEvery, Grace: drainLimit + stallEnded, Pause: f.cfg.RetryPause,
		Wrap: func(base *rdmadev.Device) *opened {
			return &opened{Device: base, bytes: semaphore.NewWeighted(f.cfg.Inflight), slots: semaphore.NewWeighted(maxSlots)}
		},
		Setup:     func(o *opened) error { return o.register(f.cfg.Memory) },
		Check:     r.check,
		Stop:      func(_ *opened, why error) { r.dropPaths(why) },
		OnFailure: r.failed, OnStuck: r.reportStuck, OnEvent: r.reportEvent,
	})
	o, err := r.dev.Open()
	if err != nil {
		return nil, err
	}
	r.check(o)
	return r, nil
}

// check looks at the port and the address, and takes the rail out of rotation or back.
func (r *rail) check(o *opened) {
	port, err := o.Dev.Port(r.cfg.Port)
	if err == nil && port.State != verbs.PortActive {
		err = oerr.Errorf("rdma.port", oerr.Unavailable, "the port is %s", port.State)
	}
	var addr portAddress
	if err == nil {
		addr, err = r.readAddress(o.Dev, port, r.f.cfg.PKey)
	}
	r.mu.Lock()
	was := r.mu.why
	r.mu.port, r.mu.why = port, err
	if err == nil {
		r.mu.addr = addr
	}
	r.mu.Unlock()
	switch {
	case err != nil && was == nil:
		r.f.event(Event{Kind: "rail_down", Rail: r.cfg.String(), Err: err})
		r.dropPaths(err)
	case err == nil && was != nil:
		r.f.event(Event{Kind: "rail_up", Rail: r.cfg.String()})
		for _, p := range r.paths() {
			p.wake() // a pause after failures goes on: a port that flaps is taken back more and more slowly
		}
	case err == nil:
		for _, p := range r.paths() { // the MTU may have fallen below what was agreed, or an address changed
			p.dropUnfit(port.ActiveMTU, addr)
		}
	}
}

func (r *rail) paths() []*path {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.mu.paths))
}

func (r *rail) dropPaths(why error) {
	for _, p := range r.paths() {
		p.drop(shard.ReasonNoRail, why)
	}
}

// state returns the open device (nil if there is none), the port, and why the rail is down.
func (r *rail) state() (*opened, verbs.Port, error) {
	o, closed := r.dev.Current()
	r.mu.Lock()
	defer r.mu.Unlock()
	return o, r.mu.port, cmp.Or(closed, r.mu.why)
}

// up returns why the rail is down, nil when it is up.
func (r *rail) up() error {
	_, _, why := r.state()
	return why
}

func (r *rail) address() portAddress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.addr
}

// hold keeps the device open for an endpoint.
func (r *rail) hold() (o *opened, hold *rdmadev.Hold, port verbs.Port, err error) {
	if o, port, err = r.state(); err == nil {
		hold, err = o.Hold()
	}
	if err != nil {
		return nil, nil, port, shard.Unmoved("rdma.rail", shard.ReasonNoRail, "device %s: %w", r.cfg, err)
	}
	return o, hold, port, nil
}

// failed keeps the rail down until the next device has been checked.
func (r *rail) failed(why error) {
	r.mu.Lock()
	r.mu.why = why
	r.mu.Unlock()
	r.f.event(Event{Kind: "rail_down", Rail: r.cfg.String(), Err: why})
}

func (r *rail) reportStuck(err error) {
	r.f.event(Event{Kind: "stuck", Rail: r.cfg.String(), Err: err})
}

func (r *rail) reportEvent(e verbs.AsyncEvent) {
	r.n.async.Add(1)
	if e.Type != verbs.EventDeviceFatal { // that is reported as rail_down
		r.f.event(Event{Kind: "async", Rail: r.cfg.String(), Err: errors.New(e.String())})
	}
}
