package rc

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
)

// rail is one port of one adapter, with what is needed to connect from it. A device that failed is closed and opened again.
type rail struct {
	f        *Fabric
	cfg      dc.Port
	left     *adapter.Unclosed[*opened]
	failed   atomic.Int64 // times that the device was given up
	reopened atomic.Int64 // and opened again
	gate     clientport.Gate
	loopback clientport.Loopback

	mu struct {
		sync.Mutex
		open  *opened          // nil while the device is closed
		state clientport.State // when the link was last up
		why   error            // of the link or the device not being up; nil when both are
		conns map[*Conn]struct{}
	}
}

// opened is an open device with the memory registered once its port has been up.
type opened struct {
	dev    device
	pd     domain
	mr     region
	limits verbs.Limits

	// Both under the rail's lock.
	users  int           // queue pairs, and those being made: the device is closed when there are none
	unused chan struct{} // closed when the device has been given up and there are none
}

func newRail(f *Fabric, cfg dc.Port) *rail {
	r := &rail{f: f, cfg: cfg, left: adapter.NewUnclosed[*opened]()}
	r.mu.conns = map[*Conn]struct{}{}
	r.mu.why = errPortDown
	return r
}

func (r *rail) name() string { return fmt.Sprintf("%s:%d", r.cfg.Device, r.cfg.Number) }

// open opens the device and registers the staging memory: local access only, no client reads or writes it.
func (r *rail) open() error {
	o, err := r.openDevice()
	if err != nil {
		return err
	}
	r.mu.Lock()
	r.mu.open = o
	r.mu.Unlock()
	r.refresh(o)
	return nil
}

func (r *rail) openDevice() (*opened, error) {
	dev, err := r.f.lib.Open(r.cfg.Device)
	if err != nil {
		return nil, err
	}
	o := &opened{dev: dev, limits: dev.Limits(), unused: make(chan struct{})}
	if o.pd, err = dev.AllocDomain(); err == nil {
		err = r.registerIfActive(o)
	}
	if err != nil {
		return nil, errors.Join(err, r.abandon(o))
	}
	return o, nil
}

// registerIfActive lets an unplugged port use none of the memlock limit.
func (r *rail) registerIfActive(o *opened) error {
	port, err := o.dev.Port(r.cfg.Number)
	if err != nil || port.State != verbs.PortActive {
		return err
	}
	return r.register(o)
}

// register registers the staging memory, once.
func (r *rail) register(o *opened) (err error) {
	if o.mr == nil {
		mem := r.f.staging.Memory()
		o.mr, err = o.pd.Register(mem, 0, mem.Len(), verbs.AccessLocalWrite|verbs.AccessRelaxedOrdering)
	}
	return err
}

// Unused is closed when the device has been given up and nothing uses it.
func (o *opened) Unused() <-chan struct{} { return o.unused }

// Close closes what there is.
func (o *opened) Close() error {
	var errs []error
	if o.mr != nil {
		errs = append(errs, o.mr.Close())
	}
	if o.pd != nil {
		errs = append(errs, o.pd.Close())
	}
	return errors.Join(append(errs, o.dev.Close())...)
}

// refresh looks at the port: state, MTU and addresses. Connections that no longer fit are ended.
func (r *rail) refresh(o *opened) {
	state, err := clientport.Read(o.dev, clientport.Name(r.cfg), r.f.cfg.PKey, r.f.cfg.Classes)
	if err == nil {
		err = r.register(o)
	}
	r.mu.Lock()
	if r.mu.open != o {
		r.mu.Unlock()
		return
	}
	if r.mu.why = err; err != nil {
		r.gate.Reset()
	}
	if err == nil || len(r.mu.state.GIDs) == 0 {
		r.mu.state = state
	}
	unfit := map[*Conn]error{}
	for c := range r.mu.conns {
		if err != nil {
			unfit[c] = errPortDown
		} else if !c.fits(state) {
			unfit[c] = errMoved
		}
	}
	r.mu.Unlock()
	for c, why := range unfit {
		c.Retire(why)
	}
}

func has(gids []verbs.GIDEntry, gid verbs.GID) bool {
	for _, e := range gids {
		if e.GID == gid {
			return true
		}
	}
	return false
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
		r.f.event(Event{Kind: EventRail, Rail: r.name(), Up: now == nil, Err: now})
	}
}

// hold keeps the device open for a queue pair; unhold ends that.
func (r *rail) hold() (*opened, clientport.State, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.open == nil || r.mu.why != nil {
		return nil, clientport.State{}, dc.ErrDown
	}
	r.mu.open.users++
	return r.mu.open, r.mu.state, nil
}

func (r *rail) unhold(o *opened) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.users--; o.users == 0 && r.mu.open != o {
		close(o.unused)
	}
}

// endAll ends every connection of the rail.
func (r *rail) endAll(why error) {
	r.mu.Lock()
	list := make([]*Conn, 0, len(r.mu.conns))
	for c := range r.mu.conns {
		list = append(list, c)
	}
	r.mu.Unlock()
	for _, c := range list {
		c.Retire(why)
	}
}

// close closes the device, and what is left of those before it. No queue pair is left, or the error says that there is.
func (r *rail) close() error {
	r.mu.Lock()
	if o := r.mu.open; o != nil {
		r.giveUpLocked(o)
	}
	r.mu.Unlock()
	return errors.Join(r.loopback.Close(), r.left.Close())
}

// giveUpLocked takes a device out of use. It is closed when nothing uses it any more.
func (r *rail) giveUpLocked(o *opened) {
	r.mu.open = nil
	r.left.Add(o)
	if o.users == 0 {
		close(o.unused)
	}
}

func (r *rail) stats() RailStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	why := r.reasonLocked()
	s := RailStats{Name: r.name(), Address: r.mu.state.Address(), MTU: r.mu.state.Port.ActiveMTU.Bytes(), Up: why == nil,
		Link: r.mu.state.Link(), SelfTest: r.gate.Result(),
		DeviceFailures: r.failed.Load(), Reopened: r.reopened.Load(), Unclosed: r.left.Len()}
	for c := range r.mu.conns {
		if !c.isSelfTest() {
			s.Connections++
		}
	}
	if r.mu.open != nil {
		s.Firmware, s.Soft = r.mu.open.limits.Firmware, r.mu.open.dev.Info().Soft
	}
	if why != nil {
		s.Why = why.Error()
	}
	return s
}
