package dc

import (
	"context"
	"errors"
	"sync"
	"time"

	"objstore/internal/verbs"
)

// device is a rail's open device with all that is made from it: domain, memory, initiators, address handles. After a fatal
// event it is given up as a whole, and another one takes its place.
type device struct {
	rail    *rail
	dev     *verbs.Device
	pd      *verbs.PD
	mr      *verbs.MR
	buffers *verbs.MR // of Config.Buffers; nil: every transfer is staged
	all     []*initiator
	free    chan *initiator // ready
	broken  chan *initiator // to be mended
	handles *handles

	ctx    context.Context // ends when the device is given up; its cause says why
	cancel context.CancelCauseFunc
	mender sync.WaitGroup

	// Both under the rail's lock.
	users  int           // orders
	unused chan struct{} // closed when the device has been given up and no order is left
}

// openDevice opens the rail's device, registers the staging memory and fills the pool, unless the port is not up (reason):
// then both happen when it is.
func (r *rail) openDevice() (d *device, reason, err error) {
	f := r.fabric
	dev, err := f.lib.Open(r.cfg.Device)
	if err != nil {
		return nil, nil, err
	}
	n := f.cfg.Initiators
	d = &device{rail: r, dev: dev, free: make(chan *initiator, n), broken: make(chan *initiator, n), unused: make(chan struct{})}
	d.handles = newHandles(d)
	d.ctx, d.cancel = context.WithCancelCause(f.run)
	if d.pd, err = dev.AllocPD(); err == nil {
		err = d.registerIfActive()
	}
	if err == nil {
		reason = r.refresh(d)
		err = d.fill(reason == nil)
	}
	if err != nil {
		return nil, nil, errors.Join(err, r.abandon(d))
	}
	return d, reason, nil
}

// registerIfActive lets an unplugged port use none of the memlock limit.
func (d *device) registerIfActive() error {
	port, err := d.dev.Port(d.rail.cfg.Number)
	if err != nil || port.State != verbs.PortActive {
		return err
	}
	return d.register()
}

// register registers the staging memory, once.
func (d *device) register() (err error) {
	if d.mr == nil {
		mem := d.rail.fabric.staging.mem
		d.mr, err = d.pd.Register(mem, 0, mem.Len(), verbs.AccessLocalWrite|verbs.AccessRelaxedOrdering)
		if err == nil {
			d.registerBuffers()
		}
	}
	return err
}

// fill makes the initiators, or with !up leaves that to the mender.
func (d *device) fill(up bool) error {
	taken := d.rail.takenProbes()
	for i := range d.rail.fabric.cfg.Initiators {
		in := &initiator{on: d, index: d.rail.firstProbe + i}
		if taken[in.index] {
			continue
		}
		d.all = append(d.all, in)
		if !up {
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
	return nil
}

// mend makes broken initiators anew, off the path of any request, until the device is given up.
func (d *device) mend() {
	r := d.rail
	for {
		select {
		case <-d.ctx.Done():
			return
		case in := <-d.broken:
			if r.linkUp() {
				err := in.mend()
				if err == nil {
					r.fabric.count.mended.Add(1)
					d.free <- in
					continue
				}
				r.fabric.event(Event{Kind: EventMend, Rail: r.name(), Err: err})
			}
			d.broken <- in // behind the others: one that cannot be mended must not keep them waiting; there is room
			pause(d.ctx, mendPause)
		}
	}
}

// Unused is closed when the device has been given up and no order is left.
func (d *device) Unused() <-chan struct{} { return d.unused }

// takeInitiator waits for one that fits the rail as it is now.
func (d *device) takeInitiator(wait context.Context) (*initiator, error) {
	for {
		select {
		case in := <-d.free:
			if in.epoch == d.rail.currentEpoch() {
				return in, nil
			}
			d.broken <- in // the port has another MTU or address since
		case <-d.ctx.Done():
			return nil, downBecause(context.Cause(d.ctx))
		case <-wait.Done():
			return nil, ErrBusy
		}
	}
}

// pause ends early with ctx.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// Close destroys what there is. No order uses it. It may be called again after an error: an initiator that could not be
// destroyed keeps the memory registered that it may touch.
func (d *device) Close() error {
	d.cancel(errClosed)
	d.mender.Wait()
	var errs []error
	for _, in := range d.all {
		err := in.destroy()
		if err == nil {
			in.releaseKept()
			d.rail.mu.Lock()
			in.stuck = false
			d.rail.mu.Unlock()
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	errs = []error{d.handles.close()}
	if d.mr != nil {
		errs = append(errs, d.mr.Close())
	}
	if d.buffers != nil {
		errs = append(errs, d.buffers.Close())
	}
	if d.pd != nil {
		errs = append(errs, d.pd.Close())
	}
	return errors.Join(append(errs, d.dev.Close())...)
}
