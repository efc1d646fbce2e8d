package rdmadev

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

// Stage is a step in closing a Device. It begins only when the earlier stages are closed.
type Stage int

// The stages, in order.
const (
	Queues  Stage = iota // what can access memory
	Regions              // registered memory, and anything else in the protection domain
	domain
	deviceContext
	stages
)

// Device is one opening of an adapter. A transport embeds it in a type with its own resources.
type Device struct {
	Dev adapter.Device
	PD  adapter.Domain

	ctx    context.Context
	cancel context.CancelCauseFunc
	unused chan struct{}
	owned  [stages][]io.Closer // not closed yet

	mu struct {
		sync.Mutex
		givenUp error
		users   int
		active  int   // users that have not called Quarantine
		stuck   error // of the last Quarantine
	}
}

// Base implements Opened.
func (d *Device) Base() *Device { return d }

// Context ends when the device is given up. Its cause says why.
func (d *Device) Context() context.Context { return d.ctx }

// Own has c closed with the device. Only Wrap, Setup and Check of the Config may call it.
func (d *Device) Own(stage Stage, c io.Closer) { d.owned[stage] = append(d.owned[stage], c) }

// Register registers memory until the device is closed. The rule of Own applies.
func (d *Device) Register(mem *verbs.Memory, offset, length int, access verbs.Access) (adapter.Region, error) {
	region, err := d.PD.Register(mem, offset, length, access)
	if err != nil {
		return nil, err
	}
	d.Own(Regions, region)
	return region, nil
}

// Hold keeps a Device open for one user, such as a transfer or a connection.
type Hold struct {
	d           *Device
	quarantined bool // guarded by d.mu
}

// Hold adds a user. If the device has been given up, it returns the reason instead.
func (d *Device) Hold() (*Hold, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.givenUp != nil {
		return nil, d.mu.givenUp
	}
	d.mu.users++
	d.mu.active++
	return &Hold{d: d}, nil
}

// Quarantine reports that the user could not destroy its queues, and keeps the memory that they
// may access out of use. The device stays open, but may now be replaced.
func (h *Hold) Quarantine(why error) {
	d := h.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if !h.quarantined {
		d.mu.active--
	}
	h.quarantined, d.mu.stuck = true, why
}

// Release removes the user, which has nothing left on the device. Call it once.
func (h *Hold) Release() {
	d := h.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if !h.quarantined {
		d.mu.active--
	}
	d.mu.users--
	if d.mu.users == 0 && d.mu.givenUp != nil {
		close(d.unused)
	}
}

// giveUp refuses new users. It is called once.
func (d *Device) giveUp(why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.givenUp = why
	d.cancel(why)
	if d.mu.users == 0 {
		close(d.unused)
	}
}

func (d *Device) usage() (active bool, stuck error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.active > 0, d.mu.stuck
}

// Unused implements adapter.Left.
func (d *Device) Unused() <-chan struct{} { return d.unused }

// Close implements adapter.Left: only the Supervisor calls it. The next call after an error
// continues with what is left.
func (d *Device) Close() (err error) {
	for stage := range d.owned {
		if d.owned[stage], err = closeAll(d.owned[stage]); err != nil {
			return err
		}
	}
	return nil
}

// closeAll returns what is still open, and the first error. It continues after an error, but not
// after a timeout: a hung device would take verbs.DestroyTimeout for each of thousands of regions.
// What failed goes last, so that it does not block the others at the next try.
func closeAll(open []io.Closer) (left []io.Closer, first error) {
	for i, c := range open {
		err := c.Close()
		if err != nil {
			left, first = append(left, c), cmp.Or(first, err)
		}
		if errors.Is(err, verbs.ErrStuck) {
			return slices.Concat(open[i+1:], left), first
		}
	}
	return left, first
}
