package rdmadev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

var (
	errClosed = errors.New("the device is closed")
	errHeld   = errors.New("the device failed, and a transfer that used it has not ended")
)

// Opened is a transport's type that embeds a *Device.
type Opened interface {
	adapter.Left
	Base() *Device
}

// Config describes a port and its transport. The Supervisor holds no lock while it calls a
// function. Only OnStuck and OnEvent can run concurrently with the others.
type Config[D Opened] struct {
	Library adapter.Opener
	Device  string // such as mlx5_0
	Name    string // of the port, for errors

	Poll  time.Duration // between checks, because some drivers report no event for a new MTU or address
	Grace time.Duration // that the users of a failed device get to leave before it is reported stuck
	Pause time.Duration // before the first try to reopen, and between tries to close; 0: adapter.FirstPause

	// Wrap embeds a new Device, which has no protection domain yet, in the transport's type.
	Wrap func(*Device) D
	// Setup creates the transport's resources. After an error, the device is closed.
	Setup func(D) error
	// Check reads the port's state: after reopening, after an event or Recheck, and every Poll.
	Check func(D)
	// Stop ends the users of a device that was given up. It is repeated while some are active.
	Stop func(d D, why error)

	OnFailure func(why error)        // the device was given up
	OnStuck   func(error)            // a failed device could not be closed; it is tried again
	OnEvent   func(verbs.AsyncEvent) // any event, fatal ones included; may be nil
}

// Supervisor keeps the device of one port open. Call Open, then Run, and Close after Run returns.
type Supervisor[D Opened] struct {
	cfg     Config[D]
	left    *adapter.Unclosed[D]
	recheck chan struct{} // capacity 1

	failures, reopened atomic.Int64

	mu struct {
		sync.Mutex
		current D
		err     error // why there is no current device
	}
}

// New returns a Supervisor whose device is closed.
func New[D Opened](cfg Config[D]) *Supervisor[D] {
	s := &Supervisor[D]{cfg: cfg, left: adapter.NewUnclosed[D](), recheck: make(chan struct{}, 1)}
	s.left.Pause = cfg.Pause
	s.mu.err = errClosed
	return s
}

// Open opens the device for the first time. It does not call Config.Check.
func (s *Supervisor[D]) Open() (D, error) {
	d, err := s.open()
	s.set(d, err)
	return d, err
}

func (s *Supervisor[D]) open() (none D, _ error) {
	dev, err := s.cfg.Library.Open(s.cfg.Device)
	if err != nil {
		return none, err
	}
	base := &Device{Dev: dev, unused: make(chan struct{})}
	base.ctx, base.cancel = context.WithCancelCause(context.Background())
	base.Own(deviceContext, dev)
	d := s.cfg.Wrap(base)
	if base.PD, err = dev.AllocDomain(); err == nil {
		base.Own(domain, base.PD)
		err = s.cfg.Setup(d)
	}
	if err != nil {
		base.giveUp(err)
		return none, errors.Join(err, s.left.Abandon(d))
	}
	return d, nil
}

func (s *Supervisor[D]) set(d D, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.current, s.mu.err = d, err
}

// Current returns the open device, or why there is none. Only a Hold keeps it open.
func (s *Supervisor[D]) Current() (D, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.current, s.mu.err
}

// Unclosed returns the devices that were given up and are still open.
func (s *Supervisor[D]) Unclosed() []D { return s.left.List() }

// Counts returns how often the device has failed, and how often it was opened again.
func (s *Supervisor[D]) Counts() (failures, reopened int64) {
	return s.failures.Load(), s.reopened.Load()
}

// Recheck has Run call Config.Check soon, because something outside the device has changed.
func (s *Supervisor[D]) Recheck() {
	retry.Signal(s.recheck)
}

// Run watches the device, and replaces it after each failure, until ctx ends.
func (s *Supervisor[D]) Run(ctx context.Context) {
	var closer sync.WaitGroup
	defer closer.Wait()
	closer.Go(func() { s.left.Run(ctx, s.cfg.OnStuck) })
	pace := adapter.Pace{First: s.cfg.Pause}
	for {
		if d, err := s.Current(); err == nil {
			pace.Opened(time.Now())
			why := s.watch(ctx, d)
			if ctx.Err() != nil {
				return
			}
			s.fail(ctx, d, why)
		}
		if !retry.Pause(ctx, pace.Next(time.Now())) {
			return
		}
		s.reopen()
	}
}

// watch returns when the device has failed or ctx has ended. A burst of events causes one Check.
func (s *Supervisor[D]) watch(ctx context.Context, d D) error {
	failed := make(chan error, 1)
	go func() { failed <- s.readEvents(ctx, d.Base().Dev) }()
	poll := time.NewTicker(s.cfg.Poll)
	defer poll.Stop()
	for {
		select {
		case why := <-failed:
			return why
		case <-poll.C:
			poll.Reset(cadence.Next(s.cfg.Poll))
		case <-s.recheck:
		}
		s.cfg.Check(d)
	}
}

func (s *Supervisor[D]) readEvents(ctx context.Context, dev adapter.Device) error {
	for {
		e, err := dev.NextEvent(ctx)
		if err != nil {
			return err
		}
		if s.cfg.OnEvent != nil {
			s.cfg.OnEvent(e)
		}
		if e.Type == verbs.EventDeviceFatal {
			return oerr.Errorf("rdmadev.event", oerr.Unavailable, "%s reported %s", s.cfg.Name, e)
		}
		s.Recheck()
	}
}

// fail gives the device up, and has it closed when its users have left.
func (s *Supervisor[D]) fail(ctx context.Context, d D, why error) {
	s.giveUp(d, why)
	s.failures.Add(1)
	s.cfg.OnFailure(why)
	s.cfg.Stop(d, why)
	grace, cancel := context.WithTimeout(ctx, s.cfg.Grace)
	defer cancel()
	select {
	case <-d.Unused():
	case <-grace.Done():
	}
	s.left.Wake()
}

func (s *Supervisor[D]) giveUp(d D, why error) {
	var none D
	s.left.Add(d)
	s.set(none, why)
	d.Base().giveUp(why)
}

// reopen tries once. After a refusal or an error, Current returns the reason.
func (s *Supervisor[D]) reopen() {
	var none D
	refusal := s.left.Full()
	for _, old := range s.left.List() {
		if active, _ := old.Base().usage(); active {
			// A user that was still being set up can have missed the first Stop.
			s.cfg.Stop(old, context.Cause(old.Base().ctx))
			refusal = cmp.Or(refusal, errHeld)
		}
	}
	if refusal != nil {
		s.set(none, refusal)
		return
	}
	if d, err := s.Open(); err == nil {
		s.cfg.Check(d)
		s.reopened.Add(1)
	}
}

// Close closes the device and those that failed earlier. After an error, the adapter may still
// access the registered memory.
func (s *Supervisor[D]) Close() error {
	if d, err := s.Current(); err == nil {
		s.giveUp(d, errClosed)
	}
	err := s.left.Close()
	if err == nil {
		return nil
	}
	for _, d := range s.left.List() {
		if _, stuck := d.Base().usage(); stuck != nil {
			err = fmt.Errorf("%w: %w", err, stuck)
		}
	}
	return oerr.Errorf("rdmadev.Close", oerr.Unavailable,
		"%s could not be closed, and may touch the transfer memory for as long as this process lives; end it: %w",
		s.cfg.Name, err)
}
