package clientport

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"objstore/internal/verbs"
	"objstore/shard/internal/rdmadev"
)

// LocalAccess is how a transport registers its own memory: no client can read or write it.
const LocalAccess = verbs.AccessLocalWrite | verbs.AccessRelaxedOrdering

// Device is an open device with the resources of a transport. Only Stop is called concurrently
// with the other methods.
type Device interface {
	rdmadev.Opened
	// Pin registers memory, once. It is called whenever the port is active, so that an unplugged
	// port uses none of the memlock limit.
	Pin() error
	// Start creates the remaining resources, after the port's state has been read once.
	Start(linkUp bool) error
	// PortChecked is called after each new snapshot has been published. down is nil if the link is up.
	PortChecked(old, now State, down error)
	// SelfTest moves bytes to and from the port itself, through the code that serves clients.
	SelfTest(ctx context.Context) error
	// Stop ends the users of a device that has failed or is about to be closed. It may be repeated.
	Stop(why error)
}

// Port is one port of a Set. It serves while its device is open, its link is up and its self-test
// has passed.
type Port[D Device] struct {
	*rdmadev.Supervisor[D]
	Name     Name
	Index    int          // in Set.Ports
	Loopback Loopback     // for Device.SelfTest
	Bytes    atomic.Int64 // moved to and from clients

	set      *Set[D]
	label    string // Name as text
	gate     Gate
	reported error // the condition that the operator last heard of

	mu struct {
		sync.Mutex
		state State // when the link was last up
		down  error // nil while the link is up
	}
}

func (s *Set[D]) newPort(name Name) *Port[D] {
	p := &Port[D]{Name: name, Index: len(s.Ports), set: s, label: name.String()}
	p.gate.pace.First = s.cfg.Pause
	p.Supervisor = rdmadev.New(rdmadev.Config[D]{
		Library: s.cfg.Library, Device: name.Device, Name: name.String(),
		Poll: s.cfg.Pause, Grace: s.cfg.Grace, Pause: s.cfg.Pause,
		Wrap:  func(base *rdmadev.Device) D { return s.cfg.NewDevice(p, base) },
		Setup: p.setUp, Stop: D.Stop, OnFailure: p.failed,
		Check: func(d D) {
			p.refresh(d)
			p.testIfDue(d)
			p.report()
		},
		OnStuck: func(err error) { s.cfg.OnStuck(name.String(), err) },
	})
	return p
}

func (p *Port[D]) setUp(d D) error {
	port, err := d.Base().Dev.Port(p.Name.Number)
	if err == nil && port.State == verbs.PortActive {
		err = d.Pin()
	}
	if err != nil {
		return err
	}
	return d.Start(p.refresh(d))
}

// refresh publishes a new snapshot of the port, and reports whether its link is up.
func (p *Port[D]) refresh(d D) bool {
	now, down := Read(d.Base().Dev, p.Name, p.set.cfg.PKey, p.set.cfg.Classes)
	if down == nil {
		down = d.Pin()
	}
	p.mu.Lock()
	old := p.mu.state
	if down == nil || len(old.GIDs) == 0 {
		p.mu.state = now
	}
	p.mu.down = down
	if down != nil {
		p.gate.Reset()
	}
	p.mu.Unlock()
	d.PortChecked(old, now, down)
	return down == nil
}

func (p *Port[D]) testIfDue(d D) {
	if _, err := p.Link(); err == nil {
		p.gate.Run(p.set.selfTests, p.Name, d.SelfTest)
	}
}

func (p *Port[D]) failed(why error) {
	p.gate.Reset()
	p.reported = why
	p.set.cfg.OnChange(p.Name.String(), why)
}

func (p *Port[D]) report() {
	now := p.Status().Err
	if Changed(p.reported, now) {
		p.set.cfg.OnChange(p.Name.String(), now)
	}
	p.reported = now
}

// Link returns the last snapshot of the port while it was up, and why its device or link is down
// now. It ignores the self-test.
func (p *Port[D]) Link() (State, error) {
	_, closed := p.Current()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.state, cmp.Or(closed, p.mu.down)
}

// Status is like Link, but a port that has not passed its self-test is also out of service.
func (p *Port[D]) Status() Candidate {
	state, err := p.Link()
	return Candidate{State: state, Err: cmp.Or(err, p.gate.Err())}
}

// SelfTest returns the port's self-test record.
func (p *Port[D]) SelfTest() SelfTest { return p.gate.Result() }

// ErrorOf returns the error of a request that the port has sent. If that blames the adapter, the port
// repeats its self-test.
func (p *Port[D]) ErrorOf(c verbs.Completion) error {
	err := c.Err()
	p.gate.Observe(err)
	return err
}

// PathTo names the way from this port to a client.
func (p *Port[D]) PathTo(to Dest) Path { return Path{Port: p.label, Client: to.Client()} }
