package rdma

import (
	"sync/atomic"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard"
)

type fabricCounters struct{ refused atomic.Uint64 }

// railCounters count since the start of the process.
type railCounters struct {
	qps, offered, quarantined         atomic.Int64
	offers, reads, pulled, failed     atomic.Uint64
	made, connectFailed, abandoned    atomic.Uint64
	stalled, undrained, unknown       atomic.Uint64
	stopped                           atomic.Uint64
	async                             atomic.Uint64
	retries, rnr, flushed, access, ot atomic.Uint64     // completions by what was wrong
	most                              atomic.Int64      // bytes in flight
	losses                            [32]atomic.Uint64 // by shard.Reason
}

// inflight counts n bytes as in flight into o until the returned function is called.
func (c *railCounters) inflight(o *opened, n int64) func() {
	now := o.flight.Add(n)
	for most := c.most.Load(); now > most && !c.most.CompareAndSwap(most, now); most = c.most.Load() {
	}
	return func() { o.flight.Add(-n) }
}

// status counts a failed completion and says what it means for the connection.
func (c *railCounters) status(s verbs.Status) shard.Reason {
	switch s {
	case verbs.StatusFlushed:
		c.flushed.Add(1)
		return shard.ReasonEnded // the consequence of another failure
	case verbs.StatusRetryExceeded, verbs.StatusResponseTimeout:
		c.retries.Add(1)
	case verbs.StatusRNRRetryExceeded:
		c.rnr.Add(1)
	case verbs.StatusRemoteAccess, verbs.StatusRemoteInvalid, verbs.StatusRemoteOperation:
		c.access.Add(1)
		return shard.ReasonAccess
	default:
		c.ot.Add(1)
	}
	return shard.ReasonTransport
}

func (c *railCounters) lost(r shard.Reason) { c.losses[min(int(r), len(c.losses)-1)].Add(1) }

// RailStats is one rail: what it is, how it is, and what it has done since the start of the process.
type RailStats struct {
	Rail, Device, Driver, NetDev string
	Port                         int
	Soft                         bool   // emulated: right, not fast
	LinkLayer, GID, State        string // State is "active", or why the rail is not in use
	Up                           bool
	MTU                          int // bytes
	Class                        int // traffic class, −1 where there is none
	ServiceLevel                 uint8
	PKey                         uint16 // 0 on Ethernet
	Addresses                    int    // that routes choose from; GID and Class describe the first
	Regions, QueuePairs          int64
	PinnedBytes                  int64
	InflightBytes, InflightMost  int64 // pulled into this device now, and at most so far
	InflightLimit                int64
	OfferedBytes                 int64 // that others may read now
	QuarantinedBytes             int64 // of it: held until the connection they were offered on is gone
	Offers, Reads                uint64
	PulledBytes                  uint64
	Failed                       uint64 // pulls
	Connected, ConnectFailed     uint64
	Abandoned, Stalled           uint64
	Undrained, UnknownCompletion uint64
	Stopped                      uint64 // queue pairs, by the device, because of what the other node asked
	AsyncEvents, Reopened        uint64
	Unclosed                     int    // devices that failed and could not be closed yet
	RetryExceeded, RNRExceeded   uint64 // completions
	Flushed, RemoteErrors        uint64
	OtherErrors                  uint64
	Lost                         map[string]uint64 // connections, by reason
}

// PathStats is one other node over one rail.
type PathStats struct {
	Node       ident.Node
	Rail       string
	State      string // "ready", "connecting", "circuit open" or why not
	Generation uint64
	MTU        int // bytes, of both sides
	Failures   int // in a row
	Why        string
}

// Rails returns the state of every rail.
func (f *Fabric) Rails() []RailStats {
	var out []RailStats
	for _, r := range f.rails() {
		out = append(out, r.stats())
	}
	return out
}

// RefusedHellos counts what a correct node does not send.
func (f *Fabric) RefusedHellos() uint64 { return f.n.refused.Load() }

func (r *rail) stats() RailStats {
	n, addr := &r.n, r.address()
	_, reopened := r.dev.Counts()
	first := addr.sources[0]
	s := RailStats{Rail: r.cfg.String(), Device: r.cfg.Device, Port: r.cfg.Port, GID: first.gid.String(), Class: int(first.class.Traffic),
		ServiceLevel: first.class.Service, PKey: addr.pkey, Addresses: len(addr.sources),
		QueuePairs: n.qps.Load(), Unclosed: len(r.dev.Unclosed()), InflightMost: n.most.Load(), InflightLimit: r.f.cfg.Inflight,
		OfferedBytes: n.offered.Load(), QuarantinedBytes: n.quarantined.Load(), Offers: n.offers.Load(), Reads: n.reads.Load(),
		PulledBytes: n.pulled.Load(), Failed: n.failed.Load(), Connected: n.made.Load(), ConnectFailed: n.connectFailed.Load(),
		Abandoned: n.abandoned.Load(), Stalled: n.stalled.Load(), Undrained: n.undrained.Load(), UnknownCompletion: n.unknown.Load(), Stopped: n.stopped.Load(),
		AsyncEvents: n.async.Load(), Reopened: uint64(reopened), RetryExceeded: n.retries.Load(), RNRExceeded: n.rnr.Load(),
		Flushed: n.flushed.Load(), RemoteErrors: n.access.Load(), OtherErrors: n.ot.Load(), Lost: map[string]uint64{}}
	for i := range n.losses {
		if c := n.losses[i].Load(); c > 0 {
			s.Lost[shard.Reason(i).String()] = c
		}
	}
	o, port, why := r.state()
	s.MTU, s.LinkLayer = port.ActiveMTU.Bytes(), port.LinkLayer.String()
	if port.LinkLayer == verbs.LinkInfiniBand {
		s.Class = -1
	}
	s.Up, s.State = why == nil, "active"
	if o != nil {
		info := o.Dev.Info()
		s.InflightBytes = o.flight.Load()
		s.Driver, s.Soft = info.Driver, info.Soft
		if len(info.NetDevs) > 0 {
			s.NetDev = info.NetDevs[0]
		}
		s.Regions = int64(len(o.slabs))
		s.PinnedBytes = s.Regions * slabSize
	}
	if why != nil {
		s.State = why.Error()
	}
	return s
}

// Paths returns the state of every path.
func (f *Fabric) Paths() []PathStats {
	f.mu.Lock()
	var all []*path
	for _, paths := range f.mu.peers {
		all = append(all, paths...)
	}
	f.mu.Unlock()
	var out []PathStats
	for _, p := range all {
		out = append(out, p.stats())
	}
	return out
}

func (p *path) stats() PathStats {
	ready, _, reason := p.usable()
	p.mu.Lock()
	defer p.mu.Unlock()
	s := PathStats{Node: p.node, Rail: p.r.cfg.String(), State: reason.String(), Failures: p.mu.fails}
	if ready && p.mu.ready != nil {
		s.State, s.Generation, s.MTU = "ready", p.mu.ready.gen, p.mu.ready.mtu.Bytes()
	} else if p.mu.why != nil {
		s.Why = p.mu.why.Error()
	}
	return s
}
