package dc

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/internal/clientport"
)

// rail is one port of one adapter.
type rail struct {
	fabric     *Fabric
	cfg        Port
	firstProbe int // of the probe buffers of its initiators
	left       *adapter.Unclosed[*device]
	failed     atomic.Int64 // times that the device was given up
	reopened   atomic.Int64 // and opened again
	gate       clientport.Gate
	loopback   clientport.Loopback

	mu struct {
		sync.Mutex
		open  *device          // nil while the device is closed
		state clientport.State // when the link was last up
		why   error            // of the link or the device not being up; nil when both are
		epoch uint64           // grows when initiators have to be started anew
	}
}

// openRail opens a port and fills its pool. A port that is not up serves from when it comes up.
func (f *Fabric) openRail(cfg Port, firstProbe int) (*rail, error) {
	r := &rail{fabric: f, cfg: cfg, firstProbe: firstProbe, left: adapter.NewUnclosed[*device]()}
	d, reason, err := r.openDevice()
	if err != nil {
		return nil, err
	}
	r.install(d, reason)
	return r, nil
}

// install puts a device into service; reason is why its port is not up.
func (r *rail) install(d *device, reason error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.open, r.mu.why = d, reason
}

// current is the open device, or nil.
func (r *rail) current() *device {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.open
}

// enter takes the device for an order; leave ends that.
func (r *rail) enter() (*device, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if why := r.reasonLocked(); why != nil {
		return nil, downBecause(why)
	}
	r.mu.open.users++
	return r.mu.open, nil
}

func (d *device) leave() {
	r := d.rail
	r.mu.Lock()
	defer r.mu.Unlock()
	if d.users--; d.users == 0 && r.mu.open != d {
		close(d.unused)
	}
}

func (r *rail) name() string { return fmt.Sprintf("%s:%d", r.cfg.Device, r.cfg.Number) }

// refresh looks at the port and returns why its link cannot be used, or nil.
func (r *rail) refresh(d *device) error {
	cfg := &r.fabric.cfg
	state, err := clientport.Read(d.dev, clientport.Name(r.cfg), cfg.PKey, cfg.Classes)
	if err == nil {
		err = d.register()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.open == d {
		r.mu.why = err
	}
	old := r.mu.state
	if err == nil || len(old.GIDs) == 0 {
		r.mu.state = state
	}
	if err != nil {
		r.gate.Reset()
		return err
	}
	if !state.Equal(old) {
		d.handles.forget()
		r.fabric.probed.forget()
	}
	if len(old.GIDs) == 0 || state.Self() != old.Self() || d.attributesFor(state) != d.attributesFor(old) {
		r.mu.epoch++
	}
	return nil
}

// attributes are those that an initiator is started with now.
func (d *device) attributes() (verbs.DCIAttr, uint64) {
	r := d.rail
	r.mu.Lock()
	defer r.mu.Unlock()
	return d.attributesFor(r.mu.state), r.mu.epoch
}

// readDepth is the number of READs that an initiator has outstanding. Firmware limits it separately for DC, possibly below
// the RC limit that the device reports. Four is also the default of UCX.
const readDepth = 4

// attributesFor uses the port's first GID. Each work request's address handle names the source GID and class for its client.
func (d *device) attributesFor(state clientport.State) verbs.DCIAttr {
	c := &d.rail.fabric.cfg
	p := state.Path(state.GIDs[0], clientport.Dest{}, c.HopLimit)
	return verbs.DCIAttr{Port: p.Port, PKeyIndex: state.PKeyIndex, GIDIndex: p.GIDIndex, Global: p.Global, HopLimit: p.HopLimit,
		TrafficClass: p.TrafficClass, SL: p.SL, MTU: state.Port.ActiveMTU, Timeout: c.Timeout, RetryCount: c.Retry, RNRRetry: c.Retry,
		MaxRdAtomic: uint8(min(d.dev.Limits().MaxQPInitRdAtom, readDepth))}
}

// path is the way to a peer.
func (r *rail) path(p Peer) (verbs.Path, error) {
	state := r.candidate().State
	source, err := r.fabric.router.Source(state, p.dest())
	if err != nil {
		return verbs.Path{}, err
	}
	return state.Path(source, p.dest(), r.fabric.cfg.HopLimit), nil
}

// reason is why the rail is out of service, or nil.
func (r *rail) reason() error { return r.candidate().Err }

func (r *rail) reasonLocked() error {
	if r.mu.why != nil {
		return r.mu.why
	}
	return r.gate.Err()
}

func (r *rail) candidate() clientport.Candidate {
	r.mu.Lock()
	defer r.mu.Unlock()
	return clientport.Candidate{State: r.mu.state, Err: r.reasonLocked()}
}

// report emits an event if the rail's condition has changed since reason returned before.
func (r *rail) report(before error) {
	if now := r.reason(); clientport.Changed(before, now) {
		r.fabric.event(Event{Kind: EventRail, Rail: r.name(), Up: now == nil, Err: now})
	}
}

// linkUp reports whether initiators can be started, whatever the self-test says.
func (r *rail) linkUp() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.open != nil && r.mu.why == nil
}

func (r *rail) currentEpoch() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.epoch
}

// close closes the device, and what is left of those before it. No order is open.
func (r *rail) close() error {
	err := errors.Join(r.loopback.Close(), r.left.Close())
	if d := r.current(); d != nil {
		err = errors.Join(err, d.Close())
	}
	return err
}
