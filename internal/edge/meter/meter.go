// Package meter counts one node's traffic for GET /v1/traffic. It holds what would be too detailed for Prometheus, such as
// bytes per peer. A Meter is safe for concurrent use, and its zero value is ready.
package meter

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
)

// Counter indexes Counts.
type Counter int

// The order of the counters is part of the internode format.
const (
	Requests Counter = iota
	ServerErrors
	HTTPReceived // bytes of object data, like the next three
	HTTPSent
	RDMAReceived
	RDMASent
	MovedBytes
	numCounters
)

// Counts holds one value of each counter.
type Counts [numCounters]uint64

// EventKind is a kind of event that is counted by reason.
type EventKind uint8

// The values are part of the internode format.
const (
	Fallback EventKind = iota // a shard fell back from RDMA to TCP
	Decline                   // an S3 request for RDMA was declined or refused
	Failure                   // an S3 transfer by RDMA failed
)

// Event is an event's kind and reason. Reasons come from the code, never from a request, so their number is bounded.
type Event struct {
	Kind   EventKind
	Reason string
}

// PeerBytes is the shard data that was written to and read from one other node.
type PeerBytes struct{ RDMA, TCP uint64 }

// Reading is a copy of a Meter's totals.
type Reading struct {
	Counts        Counts
	Reads, Writes Histogram
	Peers         map[ident.Node]PeerBytes
	Events        map[Event]uint64
}

// Meter holds totals since the start of the process.
type Meter struct {
	counts        [numCounters]atomic.Uint64
	reads, writes [Buckets]atomic.Uint64
	peers         sync.Map // ident.Node → *Peer
	mu            struct {
		sync.Mutex
		events map[Event]uint64
	}
}

// Add increases a counter.
func (m *Meter) Add(c Counter, n uint64) { m.counts[c].Add(n) }

// Request counts an S3 request that has ended.
func (m *Meter) Request(op string, status int, took time.Duration) {
	m.Add(Requests, 1)
	if status >= 500 && status != 501 { // NotImplemented is no fault
		m.Add(ServerErrors, 1)
	}
	switch op {
	case "GetObject":
		m.reads[bucketOf(took)].Add(1)
	case "PutObject", "UploadPart":
		m.writes[bucketOf(took)].Add(1)
	}
}

// Event counts n events.
func (m *Meter) Event(kind EventKind, reason string, n int) {
	if n <= 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.events == nil {
		m.mu.events = map[Event]uint64{}
	}
	m.mu.events[Event{kind, reason}] += uint64(n)
}

// Peer counts the shard data of one other node.
type Peer struct{ rdma, tcp atomic.Uint64 }

// Peer returns the counters of a node.
func (m *Meter) Peer(node ident.Node) *Peer {
	p, ok := m.peers.Load(node)
	if !ok {
		p, _ = m.peers.LoadOrStore(node, new(Peer))
	}
	return p.(*Peer)
}

// Add counts n bytes that the transport, "rdma" or "tcp", has carried.
func (p *Peer) Add(transport string, n int) {
	if transport == "rdma" {
		p.rdma.Add(uint64(n))
	} else {
		p.tcp.Add(uint64(n))
	}
}

// Read returns the totals. It omits peers without traffic.
func (m *Meter) Read() Reading {
	r := Reading{Peers: map[ident.Node]PeerBytes{}}
	for i := range r.Counts {
		r.Counts[i] = m.counts[i].Load()
	}
	for i := range Buckets {
		r.Reads[i], r.Writes[i] = m.reads[i].Load(), m.writes[i].Load()
	}
	for node, v := range m.peers.Range {
		p := v.(*Peer)
		if b := (PeerBytes{p.rdma.Load(), p.tcp.Load()}); b != (PeerBytes{}) {
			r.Peers[node.(ident.Node)] = b
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r.Events = maps.Clone(m.mu.events)
	return r
}
