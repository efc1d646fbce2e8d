package rc

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
)

// Fabric is this node's way to the memory of clients that connect.
type Fabric struct {
	cfg      Config
	staging  *dc.Staging
	ports    *clientport.Set[*opened]
	event    func(dc.Event)
	count    counts
	build    *fair.Pool // connections being made, by client address
	spread   spread
	selfTest selfTestFunc
}

type counts struct {
	made, failed, ended, open, transfers, busy, requests, read, written, unstaged, stuck atomic.Int64
}

// Open opens the ports and registers the staging memory with each. onEvent must not block. Errors wrap
// verbs.ErrLibraryAbsent and its like, or verbs.ErrNoDevice where no port is fit: every port that was named in cfg has to be. One
// that is down is.
// Open waits for the first self-test of each active port. A port that fails it does not fail Open; it is tested again later.
func Open(ctx context.Context, cfg Config, staging *dc.Staging, onEvent func(dc.Event)) (*Fabric, error) {
	lib, err := verbs.Load()
	if err != nil {
		return nil, oerr.Wrap("rc.Open", err)
	}
	return open(ctx, adapter.Library{Library: lib}, loopbackTest(lib), cfg, staging, onEvent)
}

func open(ctx context.Context, lib opener, test selfTestFunc, cfg Config, staging *dc.Staging, onEvent func(dc.Event)) (*Fabric, error) {
	const op = "rc.Open"
	if err := cfg.Validate(); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	cfg.fill()
	f := &Fabric{cfg: cfg, selfTest: test, staging: staging, event: onEvent, build: fair.New(builders)}
	f.spread.mu.clients = map[clientport.Client]*clientLoad{}
	f.ports = clientport.NewSet(ctx, clientport.Config[*opened]{
		Library: lib, PKey: cfg.PKey, Classes: cfg.Classes, Health: cfg.Paths,
		Pause: cfg.RetryPause, Grace: closeWait, NewDevice: f.newDevice,
		OnChange: func(port string, err error) {
			onEvent(dc.Event{Kind: dc.EventRail, Rail: port, Up: err == nil, Err: err})
		},
		OnStuck: func(port string, err error) { onEvent(dc.Event{Kind: dc.EventStuck, Rail: port, Err: err}) },
	})
	if err := f.openPorts(lib); err != nil {
		return nil, oerr.Wrap(op, errors.Join(err, f.Close()))
	}
	return f, nil
}

func (f *Fabric) openPorts(lib opener) error {
	var want []clientport.Name
	for _, p := range f.cfg.Ports {
		want = append(want, clientport.Name(p))
	}
	found, err := clientport.Find(lib, want, f.cfg.EthernetOnly)
	if err == nil {
		err = found.Err()
	}
	if err != nil {
		return err
	}
	return f.ports.Open(found.Ports, len(want) > 0)
}

func (s Side) dest() clientport.Dest {
	return clientport.Dest{GID: s.GID, LID: s.LID, Global: s.Global}
}

// Close ends all connections, waits for open transfers, which end by their deadlines, and gives everything back.
func (f *Fabric) Close() error { return f.ports.Close() }

// MaxConnections returns how many connections the smallest open adapter has room for. Each takes a
// queue pair and a completion queue, and half of those are left to the adapter's other users.
func (f *Fabric) MaxConnections() int {
	most := math.MaxInt
	for _, p := range f.ports.Ports {
		if o, err := p.Current(); err == nil {
			limits := o.Dev.Limits()
			most = min(most, limits.MaxQP/2, limits.MaxCQ/2)
		}
	}
	return most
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
	Bytes          int64 // moved to and from clients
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
	UnstagedBytes             int64 // of ReadBytes and WrittenBytes, transferred without staging memory
}

// Stats returns the counts now.
func (f *Fabric) Stats() Stats {
	c := &f.count
	s := Stats{Open: c.open.Load(), Made: c.made.Load(), Failed: c.failed.Load(), Ended: c.ended.Load(), Transfers: c.transfers.Load(), Busy: c.busy.Load(),
		Requests: c.requests.Load(), ReadBytes: c.read.Load(), WrittenBytes: c.written.Load(), Stuck: c.stuck.Load(), UnstagedBytes: c.unstaged.Load()}
	s.StagingBytes, s.StagingFree = f.staging.Bytes()
	for _, p := range f.ports.Ports {
		s.Rails = append(s.Rails, railStats(p))
	}
	return s
}

func railStats(p *clientport.Port[*opened]) RailStats {
	now, devices := p.Status(), p.Unclosed()
	s := RailStats{Name: p.Name.String(), Address: now.State.Address(), MTU: now.State.Port.ActiveMTU.Bytes(), Up: now.Err == nil,
		Link: now.State.Link(), SelfTest: p.SelfTest(), Unclosed: len(devices), Bytes: p.Bytes.Load()}
	s.DeviceFailures, s.Reopened = p.Counts()
	if o, err := p.Current(); err == nil {
		s.Firmware, s.Soft = o.Dev.Limits().Firmware, o.Dev.Info().Soft
		devices = append(devices, o)
	}
	for _, o := range devices {
		for _, c := range o.conns() {
			if !c.isSelfTest() {
				s.Connections++
			}
		}
	}
	if now.Err != nil {
		s.Why = now.Err.Error()
	}
	return s
}
