package dc

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/internal/clientport"
)

// Peer is where a client's memory is reached.
type Peer struct {
	GID    verbs.GID
	LID    uint16 // InfiniBand
	Global bool   // GID is meant
	Target uint32 // number of its DC target

	// Partition, if it is not zero, limits the ports to those in which LID names this peer.
	Partition Partition

	selfTest  bool // the target is the port's own
	portProbe bool // the client only asks whether its port answers
}

// Window is the part of a client's memory that a transfer may touch.
type Window struct {
	Addr uint64
	Size uint64 // bytes; Addr+Size does not wrap
	Key  verbs.RKey

	// Relaxed says that the memory is registered with relaxed ordering. WRITEs to it then fail
	// unless their closing READ succeeds.
	Relaxed bool
}

// EventKind says what an Event is about.
type EventKind uint8

// The kinds.
const (
	EventRail    EventKind = iota + 1 // a port went up or down, or failed its self-test
	EventMend                         // an initiator could not be made serviceable again; it is tried on
	EventStuck                        // an initiator or RC queue pair could not be destroyed: its memory is not used until it is
	EventBuffers                      // Config.Buffers could not be registered, so the port stages every transfer
)

// Event is something an operator should hear of. Package rc reports the same events, except EventMend.
type Event struct {
	Kind EventKind
	Rail string // device:port
	Up   bool   // EventRail
	Err  error
}

// Fabric is this node's way to clients' memory.
type Fabric struct {
	cfg     Config
	lib     *verbs.Library
	direct  *verbs.Direct
	ports   *clientport.Set[*device]
	staging *staging
	shared  *Staging // the same
	probed  *probed
	event   func(Event)
	count   counts

	witnesses chan *clientport.Loopback // those that have no target open
}

type counts struct {
	mended, handles, unreachable, busy, read, written, requests, stuck, leases atomic.Int64
	probeRight, probeWrong, probeRefused, unstaged                             atomic.Int64
}

// countsFor returns the counters for traffic to a peer. Self-test traffic is counted nowhere.
func (f *Fabric) countsFor(p Peer) *counts {
	if p.selfTest || p.portProbe {
		return new(counts)
	}
	return &f.count
}

// Open opens the ports. onEvent must not block. Errors wrap verbs.ErrLibraryAbsent and its like, or
// verbs.ErrNoDevice where no port is fit: every port that was named in cfg has to be, unless its adapter has no DC. One that is down is.
// Open waits for the first self-test of each active port. A port that fails it does not fail Open; it is tested again later.
func Open(ctx context.Context, cfg Config, onEvent func(Event)) (*Fabric, error) {
	const op = "dc.Open"
	if err := cfg.Validate(); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	cfg.fill()
	f := &Fabric{cfg: cfg, event: onEvent, probed: newProbed(), witnesses: make(chan *clientport.Loopback, maxWitnesses)}
	for range maxWitnesses {
		f.witnesses <- new(clientport.Loopback)
	}
	var err error
	if f.lib, err = verbs.Load(); err == nil {
		f.direct, err = f.lib.Direct()
	}
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	f.ports = clientport.NewSet(ctx, clientport.Config[*device]{
		Library: adapter.Library{Library: f.lib}, PKey: cfg.PKey, Classes: cfg.Classes, Health: cfg.Paths,
		Pause: cfg.RetryPause, Grace: closeWait, NewDevice: f.newDevice,
		OnChange: func(port string, err error) { onEvent(Event{Kind: EventRail, Rail: port, Up: err == nil, Err: err}) },
		OnStuck:  func(port string, err error) { onEvent(Event{Kind: EventStuck, Rail: port, Err: err}) },
	})
	if err := f.open(); err != nil {
		return nil, oerr.Wrap(op, errors.Join(err, f.Close()))
	}
	return f, nil
}

// open finds the ports and opens them.
func (f *Fabric) open() error {
	found, err := findPorts(f.lib, f.cfg)
	if err != nil {
		return err
	}
	ports, err := f.withDC(found)
	if err != nil {
		return err
	}
	if f.staging, err = newStaging(f.cfg.StagingBytes, len(ports)*f.cfg.Initiators, found.Active...); err != nil {
		return err
	}
	f.shared = &Staging{s: f.staging}
	return f.ports.Open(ports, len(f.cfg.Ports) > 0)
}

// Address returns the peer's IP address, or its LID on InfiniBand.
func (p Peer) Address() string { return p.dest().Client().String() }

func (p Peer) dest() clientport.Dest {
	return clientport.Dest{GID: p.GID, LID: p.LID, Global: p.Global, Partition: p.Partition}
}

// Close waits for open orders, which end by their deadlines, and gives everything back.
func (f *Fabric) Close() error {
	if err := f.ports.Close(); err != nil || f.staging == nil {
		return err
	}
	return f.staging.close()
}

// RailStats is one rail.
type RailStats struct {
	Name, Firmware string
	Address        string // of its GID
	MTU            int    // bytes
	Up             bool
	Why            string // of not being up
	Initiators     int
	Free           int   // initiators
	DeviceFailures int64 // times that the device failed and was closed
	Reopened       int64 // times that it was opened again
	Unclosed       int   // devices that failed and could not be closed yet
	Link           *Link
	SelfTest       SelfTest
	Bytes          int64 // moved to and from clients
}

// Stats counts since Open.
type Stats struct {
	Rails                    []RailStats
	StagingBytes, StagedFree int64 // bytes
	Leases                   int64 // orders that were given out
	Busy                     int64 // leases refused for want of an initiator or staging memory
	Requests                 int64 // work requests posted
	ReadBytes, WrittenBytes  int64 // of clients' memory, completed
	UnstagedBytes            int64 // of those, transferred without staging memory
	Mended                   int64 // initiators made serviceable again after an error
	Stuck                    int64 // initiators that could not be destroyed
	Handles, Unreachable     int64 // address handles made, peers that were not resolved
	ProbeRight, ProbeWrong   int64 // read-backs that found what was written, or not
	ProbeRefused             int64 // read-backs that the client's access rights refused
}

// Stats returns the counts now.
func (f *Fabric) Stats() Stats {
	c := &f.count
	s := Stats{StagingBytes: int64(f.staging.slots) * slotSize, StagedFree: f.staging.freeBytes(), Leases: c.leases.Load(),
		Busy: c.busy.Load(), Requests: c.requests.Load(), ReadBytes: c.read.Load(), WrittenBytes: c.written.Load(), Mended: c.mended.Load(),
		Stuck: c.stuck.Load(), Handles: c.handles.Load(), Unreachable: c.unreachable.Load(), ProbeRight: c.probeRight.Load(),
		ProbeWrong: c.probeWrong.Load(), ProbeRefused: c.probeRefused.Load(), UnstagedBytes: c.unstaged.Load()}
	for _, p := range f.ports.Ports {
		s.Rails = append(s.Rails, f.railStats(p))
	}
	return s
}

func (f *Fabric) railStats(p *clientport.Port[*device]) RailStats {
	now := p.Status()
	s := RailStats{Name: p.Name.String(), Address: now.State.Address(), MTU: now.State.Port.ActiveMTU.Bytes(), Up: now.Err == nil,
		Link: now.State.Link(), SelfTest: p.SelfTest(), Initiators: f.cfg.Initiators, Unclosed: len(p.Unclosed()), Bytes: p.Bytes.Load()}
	s.DeviceFailures, s.Reopened = p.Counts()
	if d, err := p.Current(); err == nil {
		s.Firmware, s.Initiators, s.Free = d.dev.Limits().Firmware, len(d.all), len(d.free)
	}
	if now.Err != nil {
		s.Why = now.Err.Error()
	}
	return s
}

// MTU is the smallest path MTU of the rails, in bytes: what clients' ports have to have.
func (f *Fabric) MTU() int {
	least := 0
	for _, s := range f.Stats().Rails {
		if least == 0 || s.MTU < least {
			least = s.MTU
		}
	}
	return least
}

// PortMTU returns the RDMA MTU in bytes of the port with that name, or MTU if there is none.
func (f *Fabric) PortMTU(name string) int {
	for _, p := range f.ports.Ports {
		if p.Name.String() == name {
			return p.Status().State.Port.ActiveMTU.Bytes()
		}
	}
	return f.MTU()
}

// InFlightBytes returns how many bytes must be in flight to keep the fastest port busy.
func (f *Fabric) InFlightBytes() (most int64) {
	for _, p := range f.ports.Ports {
		state, _ := p.Link() // a port that is down has its last rate
		most = max(most, state.InFlightBytes())
	}
	return most
}

// InfiniBand reports whether a rail is on InfiniBand, where a GID is no IP address.
func (f *Fabric) InfiniBand() bool {
	return slices.ContainsFunc(f.ports.Ports, func(p *clientport.Port[*device]) bool { return p.Status().State.InfiniBand() })
}
