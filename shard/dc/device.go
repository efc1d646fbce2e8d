package dc

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/base/retry"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/rdmadev"
	"objstore/shard/internal/staged"
)

var errAllStuck = errors.New("every initiator of the device before could not be stopped; restart the node")

// device is a port's open device with all that is made from it: memory, initiators, address handles. After a fatal
// event it is given up as a whole, and another one takes its place.
type device struct {
	*rdmadev.Device
	f       *Fabric
	port    *clientport.Port[*device]
	dev     *verbs.Device // Dev and PD, as DC needs them; set by Start
	pd      *verbs.PD
	mr      adapter.Region
	buffers staged.Buffers // Config.Buffers; zero: every transfer is staged
	all     []*initiator
	free    chan *initiator // ready
	broken  chan *initiator // to be mended
	turns   *fair.Pool      // shares the initiators among clients' addresses; set by Start
	probes  chan struct{}   // one for each running path probe
	handles *handles
	epoch   atomic.Uint64 // grows when initiators have to be started anew
	mender  sync.WaitGroup

	probeTurns    *fair.Pool   // the initiators that port probes may hold; set by Start
	inFlightBytes atomic.Int64 // of the port, at its last check
}

func (f *Fabric) newDevice(port *clientport.Port[*device], base *rdmadev.Device) *device {
	n := f.cfg.Initiators
	d := &device{Device: base, f: f, port: port, free: make(chan *initiator, n), broken: make(chan *initiator, n)}
	d.handles, d.probes = newHandles(d), make(chan struct{}, maxPathProbes)
	d.Own(rdmadev.Regions, d.handles)
	return d
}

// Pin implements clientport.Device.
func (d *device) Pin() (err error) {
	if d.mr == nil {
		mem := d.f.staging.mem
		if d.mr, err = d.Register(mem, 0, mem.Len(), clientport.LocalAccess); err == nil {
			d.registerBuffers()
		}
	}
	return err
}

// Start implements clientport.Device. It makes the initiators, or without a link leaves that to the mender.
func (d *device) Start(linkUp bool) error {
	d.dev, d.pd = adapter.Verbs(d.Dev, d.PD)
	taken := d.takenProbes()
	for i := range d.f.cfg.Initiators {
		in := &initiator{on: d, index: d.port.Index*d.f.cfg.Initiators + i}
		if taken[in.index] {
			continue
		}
		d.all = append(d.all, in)
		d.Own(rdmadev.Queues, in)
		if !linkUp {
			d.broken <- in
			continue
		}
		if err := in.build(); err != nil {
			return err
		}
		d.free <- in
	}
	if len(d.all) == 0 {
		return errAllStuck
	}
	d.turns = fair.New(int64(len(d.all)))
	d.probeTurns = fair.New(int64(max(len(d.all)/probeParts, 1)))
	d.mender.Go(d.mend)
	return nil
}

// takenProbes are the probe buffers that an initiator of an earlier device may still touch.
func (d *device) takenProbes() map[int]bool {
	taken := map[int]bool{}
	for _, old := range d.port.Unclosed() {
		for _, in := range old.all {
			if in.stuck.Load() {
				taken[in.index] = true
			}
		}
	}
	return taken
}

// PortChecked implements clientport.Device.
func (d *device) PortChecked(old, now clientport.State, down error) {
	d.inFlightBytes.Store(now.InFlightBytes())
	if down != nil || now.Equal(old) {
		return
	}
	d.handles.forget()
	d.f.probed.forget()
	if len(old.GIDs) > 0 && (now.Self() != old.Self() || d.attributesFor(now) != d.attributesFor(old)) {
		d.epoch.Add(1)
	}
}

// Stop implements clientport.Device. Orders follow the device's context, and their deadlines.
func (d *device) Stop(error) {}

// readDepth caps the adapter's limit for the READs that an initiator has outstanding. DC does not
// negotiate it, and READs may fail if it exceeds the target's limit. That is 64 with recent
// ConnectX-7 firmware, and otherwise 16 (UCX pull request 9746). A token does not say which.
const readDepth = 16

// attributesFor uses the port's first GID. Each work request's address handle names the source GID and class for its client.
func (d *device) attributesFor(state clientport.State) verbs.DCIAttr {
	c := &d.f.cfg
	p := state.Path(state.GIDs[0], clientport.Dest{}, c.HopLimit)
	return verbs.DCIAttr{Port: p.Port, PKeyIndex: state.PKeyIndex, GIDIndex: p.GIDIndex, Global: p.Global, HopLimit: p.HopLimit,
		TrafficClass: p.TrafficClass, SL: p.SL, MTU: state.Port.ActiveMTU, Timeout: c.Timeout, RetryCount: c.Retry, RNRRetry: c.Retry,
		MaxRdAtomic: uint8(min(d.Dev.Limits().MaxQPInitRdAtom, readDepth))}
}

// path is the way to a peer.
func (d *device) path(p Peer) (verbs.Path, error) {
	state := d.port.Status().State
	source, err := d.f.ports.Router.Source(state, p.dest())
	if err != nil {
		return verbs.Path{}, err
	}
	return state.Path(source, p.dest(), d.f.cfg.HopLimit), nil
}

func (d *device) event(kind EventKind, err error) {
	d.f.event(Event{Kind: kind, Rail: d.port.Name.String(), Err: err})
}

// mend makes broken initiators anew, off the path of any request, until the device is given up.
func (d *device) mend() {
	for {
		select {
		case <-d.Context().Done():
			return
		case in := <-d.broken:
			if _, down := d.port.Link(); down == nil {
				err := in.mend()
				if err == nil {
					d.f.count.mended.Add(1)
					d.free <- in
					continue
				}
				d.event(EventMend, err)
			}
			d.broken <- in // behind the others: one that cannot be mended must not keep them waiting; there is room
			retry.Pause(d.Context(), d.f.cfg.RetryPause/2)
		}
	}
}

// takeInitiator returns one that fits the port as it is now. It waits until the deadline at most.
func (d *device) takeInitiator(ctx context.Context, deadline time.Time) (*initiator, error) {
	for d.Context().Err() == nil {
		var in *initiator
		select {
		case in = <-d.free: // nobody is waiting, and no timer is needed
		default:
			select {
			case in = <-d.free:
			case <-d.Context().Done():
				continue
			case <-ctx.Done():
				return nil, ErrBusy
			case <-time.After(time.Until(deadline)):
				return nil, ErrBusy
			}
		}
		if in.epoch == d.epoch.Load() {
			return in, nil
		}
		d.broken <- in // the port has another MTU or address since
	}
	return nil, clientport.DownBecause(context.Cause(d.Context()))
}
