package rc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
)

// EventKind says what an Event is about.
type EventKind uint8

// The kinds.
const (
	EventRail  EventKind = iota + 1 // a port went up or down, or failed its self-test
	EventStuck                      // a queue pair could not be destroyed; its memory is not used until it could
)

// Event is something an operator should hear of.
type Event struct {
	Kind EventKind
	Rail string // device:port
	Up   bool   // EventRail
	Err  error
}

// Fabric is this node's way to the memory of clients that connect.
type Fabric struct {
	cfg     Config
	lib     opener
	staging *dc.Staging
	rails   []*rail
	event   func(Event)
	count   counts
	build   chan struct{} // one for each connection being made
	cancel  context.CancelFunc
	run     context.Context // of everything in the background
	wg      sync.WaitGroup
	router  clientport.Router

	selfTest      selfTestFunc
	selfTests     context.Context // ends when Close begins, so that Close does not wait for a test's deadline
	stopSelfTests context.CancelFunc

	mu struct {
		sync.Mutex
		closed bool
		users  int           // connections being made and transfers
		quiet  chan struct{} // closed when closed and there are none
	}
}

type counts struct {
	made, failed, ended, open, transfers, busy, requests, read, written, stuck atomic.Int64
}

// Open opens the ports and registers the staging memory with each. onEvent may be nil; it must not block. Errors wrap
// verbs.ErrLibraryAbsent and its like, or verbs.ErrNoDevice where no port is fit: every port that was named in cfg has to be. One
// that is down is.
// Open waits for the first self-test of each active port. A port that fails it does not fail Open; it is tested again later.
func Open(ctx context.Context, cfg Config, staging *dc.Staging, onEvent func(Event)) (*Fabric, error) {
	lib, err := verbs.Load()
	if err != nil {
		return nil, oerr.Wrap("rc.Open", err)
	}
	return open(ctx, adapter.Library{Library: lib}, loopbackTest(lib), cfg, staging, onEvent)
}

func open(ctx context.Context, lib opener, test selfTestFunc, cfg Config, staging *dc.Staging, onEvent func(Event)) (*Fabric, error) {
	const op = "rc.Open"
	if err := cfg.Validate(); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	cfg.fill()
	if onEvent == nil {
		onEvent = func(Event) {}
	}
	f := &Fabric{cfg: cfg, lib: lib, selfTest: test, staging: staging, event: onEvent, build: make(chan struct{}, builders)}
	f.mu.quiet = make(chan struct{})
	f.run, f.cancel = context.WithCancel(context.WithoutCancel(ctx))
	f.selfTests, f.stopSelfTests = context.WithCancel(f.run)
	if err := f.openRails(); err != nil {
		return nil, oerr.Wrap(op, errors.Join(err, f.Close()))
	}
	var tests sync.WaitGroup
	for _, r := range f.rails {
		tests.Go(r.testIfDue)
	}
	tests.Wait()
	for _, r := range f.rails {
		r.report(nil)
		f.wg.Go(func() { r.watch(f.run) })
		f.wg.Go(func() { r.closer(f.run) })
	}
	return f, nil
}

func (f *Fabric) openRails() error {
	var want []clientport.Name
	for _, p := range f.cfg.Ports {
		want = append(want, clientport.Name(p))
	}
	found, err := clientport.Find(f.lib, want, f.cfg.EthernetOnly)
	if err == nil {
		err = found.Err()
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range found.Ports {
		r := newRail(f, dc.Port(p))
		if err := r.open(); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", r.name(), err))
			continue
		}
		f.rails = append(f.rails, r)
	}
	if len(f.rails) == 0 || len(f.cfg.Ports) > 0 && len(errs) > 0 {
		return oerr.E("rc.open", oerr.Unavailable, fmt.Errorf("%w: no port fits: %w", verbs.ErrNoDevice, errors.Join(errs...)))
	}
	return nil
}

// enter counts a user; leave ends that.
func (f *Fabric) enter() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.closed {
		return fmt.Errorf("%w: %w", dc.ErrDown, errClosing)
	}
	f.mu.users++
	return nil
}

func (f *Fabric) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.users--; f.mu.closed && f.mu.users == 0 {
		close(f.mu.quiet)
	}
}

// railFor picks the rail that serves a peer. A peer with a LID is on InfiniBand, any other on Ethernet.
func (f *Fabric) railFor(p Side) (*rail, error) {
	ports := make([]clientport.Candidate, len(f.rails))
	for i, r := range f.rails {
		ports[i] = r.candidate()
	}
	i, err := f.router.Pick(ports, p.dest())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", dc.ErrDown, err)
	}
	return f.rails[i], nil
}

func (s Side) dest() clientport.Dest {
	return clientport.Dest{GID: s.GID, LID: s.LID, Global: s.Global}
}

// Close ends all connections, waits for open transfers, which end by their deadlines, and gives everything back.
func (f *Fabric) Close() error {
	f.stopSelfTests()
	f.mu.Lock()
	again := f.mu.closed
	f.mu.closed = true
	if !again && f.mu.users == 0 {
		close(f.mu.quiet)
	}
	f.mu.Unlock()
	if again {
		return nil
	}
	for _, r := range f.rails {
		r.endAll(errClosing)
	}
	timer := time.NewTimer(closeWait)
	defer timer.Stop()
	select {
	case <-f.mu.quiet:
	case <-timer.C:
		return oerr.Errorf("rc.Close", oerr.DeadlineExceeded, "transfers are open past their deadline; what they use is left to the end of the process")
	}
	for _, r := range f.rails {
		r.endAll(errClosing) // what was being made meanwhile
	}
	f.cancel()
	f.wg.Wait()
	var errs []error
	for _, r := range f.rails {
		errs = append(errs, r.close())
	}
	return errors.Join(errs...)
}

// RailStats is one rail.
type RailStats struct {
	Name, Firmware string
	Address        string // of its first GID
	MTU            int    // bytes
	Up             bool
	Why            string // of not being up
	Soft           bool   // emulated: what it shows of speed says nothing
	Connections    int
	DeviceFailures int64 // times that the device failed and was closed
	Reopened       int64 // times that it was opened again
	Unclosed       int   // devices that failed and could not be closed yet
	Link           *dc.Link
	SelfTest       dc.SelfTest
}

// Stats counts since Open.
type Stats struct {
	Rails                     []RailStats
	StagingBytes, StagingFree int64
	Open                      int64 // connections now
	Made, Failed, Ended       int64 // connections
	Transfers                 int64 // that were given staging memory
	Busy                      int64 // refused for want of staging memory, or because the connection was in use
	Requests                  int64 // work requests posted
	ReadBytes, WrittenBytes   int64 // of clients' memory, completed
	Stuck                     int64 // times that a queue pair could not be destroyed
}

// Stats returns the counts now.
func (f *Fabric) Stats() Stats {
	c := &f.count
	s := Stats{Open: c.open.Load(), Made: c.made.Load(), Failed: c.failed.Load(), Ended: c.ended.Load(), Transfers: c.transfers.Load(), Busy: c.busy.Load(),
		Requests: c.requests.Load(), ReadBytes: c.read.Load(), WrittenBytes: c.written.Load(), Stuck: c.stuck.Load()}
	s.StagingBytes, s.StagingFree = f.staging.Bytes()
	for _, r := range f.rails {
		s.Rails = append(s.Rails, r.stats())
	}
	return s
}

// InfiniBand reports whether the peer's end is on InfiniBand, where a GID is no IP address.
func (s Side) InfiniBand() bool { return s.LID != 0 }
