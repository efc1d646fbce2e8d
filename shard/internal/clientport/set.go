package clientport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/internal/rdmadev"
)

// Reasons for refusing a client.
var (
	ErrDown        = errors.New("no RDMA port is active")
	ErrUnreachable = errors.New("the network has no way to the client's RDMA address")
	ErrClosing     = errors.New("the node is stopping")
)

// DownBecause returns ErrDown with its reason.
func DownBecause(why error) error { return fmt.Errorf("%w: %w", ErrDown, why) }

// Config describes the transport of a Set.
type Config[D Device] struct {
	Library adapter.Opener
	PKey    uint16
	Classes Classifier
	Health  *Health       // nil: the Set has its own
	Pause   time.Duration // between checks of a port, and before the first retry of anything
	Grace   time.Duration // the longest that a transfer can last

	NewDevice func(*Port[D], *rdmadev.Device) D
	OnChange  func(port string, down error) // down is nil when the port begins to serve
	OnStuck   func(port string, err error)  // a failed device could not be closed
}

// Set is the ports through which one transport serves clients.
type Set[D Device] struct {
	Ports  []*Port[D] // constant after Open
	Router Router
	Health *Health

	cfg           Config[D]
	run           context.Context // of all background work
	cancel        context.CancelFunc
	background    sync.WaitGroup
	selfTests     context.Context // ends when Close begins, so that it does not wait for a test's deadline
	stopSelfTests context.CancelFunc
	closeOnce     sync.Once
	closeErr      error

	mu struct {
		sync.Mutex
		closed bool
		users  int
		quiet  chan struct{} // closed when the Set is closed and has no users
	}
}

// NewSet returns a Set without ports. Call Close even if Open fails.
func NewSet[D Device](ctx context.Context, cfg Config[D]) *Set[D] {
	s := &Set[D]{cfg: cfg, Health: cfg.Health}
	if s.Health == nil {
		s.Health = NewHealth(cfg.Pause, nil)
	}
	s.mu.quiet = make(chan struct{})
	s.run, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.selfTests, s.stopSelfTests = context.WithCancel(s.run)
	return s
}

// Open opens the ports and waits for the first self-test of those that are active. The error wraps
// verbs.ErrNoDevice if no port can be opened, or with requireAll if any cannot.
func (s *Set[D]) Open(names []Name, requireAll bool) error {
	var failed []Name
	var errs []error
	for _, name := range names {
		p := s.newPort(name)
		if _, err := p.Open(); err != nil {
			failed, errs = append(failed, name), append(errs, fmt.Errorf("%s: %w", name, err))
			continue
		}
		s.Ports = append(s.Ports, p)
	}
	if len(s.Ports) == 0 || (requireAll && len(errs) > 0) {
		return oerr.Errorf("clientport.Open", oerr.Unavailable, "%w: no port fits: %w",
			verbs.ErrNoDevice, errors.Join(errs...))
	}
	for i, name := range failed {
		s.cfg.OnChange(name.String(), errors.Unwrap(errs[i]))
	}
	var tests sync.WaitGroup
	for _, p := range s.Ports {
		d, _ := p.Current() // it cannot be given up before Run
		tests.Go(func() { p.testIfDue(d) })
	}
	tests.Wait()
	for _, p := range s.Ports {
		p.report()
		s.Go(p.Run)
	}
	return nil
}

// Go runs f in the background. Close ends its context and waits for it.
func (s *Set[D]) Go(f func(context.Context)) { s.background.Go(func() { f(s.run) }) }

// GoCheck runs a check of a path in the background, unless the Set is closing. Close ends its
// context at once, and waits for it.
func (s *Set[D]) GoCheck(f func(context.Context)) (started bool) {
	if s.Enter() != nil {
		return false
	}
	s.background.Go(func() {
		defer s.Leave()
		f(s.selfTests)
	})
	return true
}

// Enter counts a user that Close waits for, until Leave. The error wraps ErrDown.
func (s *Set[D]) Enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return DownBecause(ErrClosing)
	}
	s.mu.users++
	return nil
}

// Leave undoes Enter.
func (s *Set[D]) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.users--
	if s.mu.closed && s.mu.users == 0 {
		close(s.mu.quiet)
	}
}

// Close refuses new users, waits for the others and closes the ports. It calls Device.Stop before
// the wait, and again for what was being set up meanwhile. If it returns nil, no adapter has any
// memory registered.
func (s *Set[D]) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Set[D]) close() error {
	s.stopSelfTests()
	s.mu.Lock()
	s.mu.closed = true
	if s.mu.users == 0 {
		close(s.mu.quiet)
	}
	s.mu.Unlock()
	s.stopAll()
	timer := time.NewTimer(s.cfg.Grace)
	defer timer.Stop()
	select {
	case <-s.mu.quiet:
	case <-timer.C:
		return oerr.Errorf("clientport.Close", oerr.DeadlineExceeded,
			"transfers are open past their deadline; what they use is left to the end of the process")
	}
	s.stopAll()
	s.cancel()
	s.background.Wait()
	var errs []error
	for _, p := range s.Ports {
		errs = append(errs, p.Loopback.Close(), p.Close())
	}
	return errors.Join(errs...)
}

func (s *Set[D]) stopAll() {
	for _, p := range s.Ports {
		if d, err := p.Current(); err == nil {
			d.Stop(ErrClosing)
		}
	}
}
