package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"objstore/erasure"
)

const (
	shutdownExtra = 3 * time.Second // how long everything but the requests in flight may take to stop
	slowStep      = 5 * time.Second // between two log messages about a slow start
)

// Refused is an error about what the operator gave: flags, folders or addresses. Nothing was started.
type Refused struct{ error }

// Unwrap returns the reason.
func (r Refused) Unwrap() error { return r.error }

// process is the life cycle of a node: its background tasks, and what has to be closed.
type process struct {
	cfg     Config
	cancel  context.CancelFunc // ends the background tasks
	tasks   sync.WaitGroup
	failure chan error                  // the first error that ends the process
	drain   func(context.Context) error // finishes the client requests; nil before the ports are open
	closers []func() error
	stage   atomic.Pointer[string] // what is starting or stopping, for the message of a shutdown timeout
}

// Run runs a node until ctx ends (nil) or it fails.
func Run(ctx context.Context, cfg Config) error {
	run, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &process{cfg: cfg, cancel: cancel, failure: make(chan error, 1)}
	if err := p.start(run); err != nil {
		if ctx.Err() != nil {
			err = nil
		}
		return p.finish(err)
	}
	p.notifyReady()
	select {
	case <-ctx.Done():
		cfg.Log.Info("stopping")
		return p.finish(nil)
	case err := <-p.failure:
		return p.finish(err)
	}
}

func (p *process) start(ctx context.Context) error {
	if err := erasure.SelfTest(); err != nil {
		return err
	}
	ports, err := step(p, "ports", func() (*ports, error) { return p.openPorts(ctx) })
	if err != nil {
		return err
	}
	owner, err := step(p, "folders", func() (*owner, error) { return p.claimFolders(ctx, ports) })
	if err != nil {
		return err
	}
	storage, err := step(p, "drives", func() (*storage, error) { return p.openStorage(ctx, ports, owner) })
	if err != nil {
		return err
	}
	_, err = step(p, "services", func() (struct{}, error) { return struct{}{}, p.startServices(ctx, ports, storage) })
	return err
}

// step runs one step of the start, and logs what the start is waiting for while it is slow.
func step[T any](p *process, name string, f func() (T, error)) (T, error) {
	p.setStage("the " + name + " component")
	p.notifyStarting(name)
	done := make(chan struct{})
	var reporter sync.WaitGroup
	defer reporter.Wait()
	defer close(done)
	reporter.Go(func() {
		began, slow := time.Now(), time.NewTicker(slowStep)
		defer slow.Stop()
		for {
			select {
			case <-done:
				return
			case <-slow.C:
				p.cfg.Log.Info("still starting", "step", name, "for", time.Since(began).Round(time.Second))
			}
		}
	})
	return f()
}

// fatal ends the process with err.
func (p *process) fatal(err error) {
	select {
	case p.failure <- err:
	default: // it is already ending
	}
}

// background runs tasks until the node stops.
func (p *process) background(ctx context.Context, tasks ...func(context.Context)) {
	for _, task := range tasks {
		p.tasks.Go(func() { task(ctx) })
	}
}

// essential runs a task whose failure ends the process.
func (p *process) essential(ctx context.Context, task func(context.Context) error) {
	p.tasks.Go(func() {
		if err := task(ctx); err != nil && ctx.Err() == nil {
			p.fatal(err)
		}
	})
}

// onClose adds a step to the shutdown. The steps run in reverse order.
func (p *process) onClose(f func() error) {
	stage := p.stage.Load()
	p.closers = append(p.closers, func() error {
		p.stage.Store(stage)
		return f()
	})
}

func (p *process) setStage(name string) { p.stage.Store(&name) }

// finish shuts the node down within a time limit. err is why the node stops; it comes last, so that it is the last line printed.
func (p *process) finish(err error) error {
	p.notifyStopping()
	p.setStage("client requests")
	down := make(chan error, 1)
	go func() { down <- p.shutdown() }()
	timeout := p.cfg.Settings.ShutdownTimeout + shutdownExtra
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	select {
	case closeErr := <-down:
		return errors.Join(closeErr, err)
	case <-limit.C:
		return errors.Join(fmt.Errorf("shutdown timed out after %s waiting for %s", timeout, *p.stage.Load()), err)
	}
}

// shutdown stops the client requests, then the background tasks, then the components that they use.
func (p *process) shutdown() error {
	var errs []error
	if p.drain != nil {
		grace, cancel := context.WithTimeout(context.Background(), p.cfg.Settings.ShutdownTimeout)
		defer cancel()
		errs = append(errs, p.drain(grace))
	}
	p.cancel()
	p.setStage("background tasks")
	p.tasks.Wait()
	for i := len(p.closers) - 1; i >= 0; i-- {
		errs = append(errs, p.closers[i]())
	}
	return errors.Join(errs...)
}
