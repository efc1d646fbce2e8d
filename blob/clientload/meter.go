// Package clientload measures how much I/O clients ask of a node, so that background work can yield
// to it.
//
// Open requests are no such measure: a watch is open for days and does nothing. Bytes are none
// either, unless the speed of the hardware is known. The load is therefore the mean number of client
// operations in flight, such as the read of a window or a metadata commit. Like a drive's queue
// length, it is near 0 while clients trickle, and grows when they have to wait. Time spent waiting
// for a client's socket never counts.
//
// Half of an operation counts on its gateway. The other half is divided among all nodes, because
// placement spreads the shards over them. Invariant: the nodes' loads add up to at most the
// weight of the operations in flight, so one client does not load a cluster of any size.
package clientload

import (
	"context"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/fair"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// Reencoder is the fair.Caller of re-encoding, which takes the clients' path without being one.
// No user can have this name.
const Reencoder = "(re-encoding)"

const (
	interval     = time.Second
	partLife     = 3 * interval    // after which a gateway that has not reported counts as idle
	maxOperation = 5 * time.Second // one that took longer has waited for a fault
	unitRead     = 2 << 20         // has the weight 1
	unit         = 0.001           // of the load in a message
	leastPart    = 0.01            // a smaller part is not worth a message to every node
)

// Meter has the load of one node. Its zero value is ready, and safe for concurrent use.
type Meter struct {
	busy atomic.Int64  // nanoseconds, of the operations that have ended in this interval
	load atomic.Uint64 // bits of a float64
	mu   struct {
		sync.Mutex
		parts map[ident.Node]part // by gateway
	}
}

// part is what one gateway's clients ask of this node's drives.
type part struct {
	load float64
	at   time.Time
}

// Small is the weight of a small read or a metadata call, in operations. They wait in the same
// queues as large transfers, and get less done in each turn.
const Small = 0.2

// large is the weight of the largest reads. It includes the work of sending them to the client,
// which cannot be timed apart from waiting for that client.
const large = 1.25

// ReadWeight returns the weight of a read of so many bytes.
func ReadWeight(bytes int) float64 { return min(max(float64(bytes)/unitRead, Small), large) }

// Add counts work that ends now as so many operations. One of n parallel transfers of the same
// stripes has the weight 1/n. A nil Meter counts nothing.
func (m *Meter) Add(ctx context.Context, began time.Time, weight float64) {
	if m != nil && fair.Caller(ctx) != Reencoder {
		m.busy.Add(int64(weight * float64(min(time.Since(began), maxOperation))))
	}
}

// Load returns the node's recent load.
func (m *Meter) Load() float64 { return math.Float64frombits(m.load.Load()) }

// Run updates the load until ctx ends. While the node is a busy gateway, it tells the other nodes
// their part. send must not block.
func (m *Meter) Run(ctx context.Context, self ident.Node, view func() *cluster.View,
	send func(ident.Node, wire.Method, []byte) bool) {
	last := time.Now()
	for retry.Pause(ctx, cadence.Align(interval)) {
		half := float64(m.busy.Swap(0)) / float64(max(time.Since(last), interval/2)) / 2
		last = time.Now()
		v := view()
		var others []ident.Node
		for id, n := range v.Nodes {
			if id != self && !n.Removed {
				others = append(others, id)
			}
		}
		each := half / float64(len(others)+1)
		m.load.Store(math.Float64bits(half + each + m.fromOthers()))
		if each >= leastPart {
			for _, id := range others {
				send(id, wire.MethodClientLoad, binary.LittleEndian.AppendUint32(nil, uint32(each/unit)))
			}
		}
	}
}

func (m *Meter) fromOthers() (sum float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for gateway, p := range m.mu.parts {
		if time.Since(p.at) < partLife {
			sum += p.load
		} else {
			delete(m.mu.parts, gateway)
		}
	}
	return sum
}

// Handle is the handler of wire.MethodClientLoad.
func (m *Meter) Handle(_ context.Context, from wire.Peer, msg []byte) ([]byte, error) {
	if len(msg) < 4 {
		return nil, oerr.Errorf("clientload", oerr.InvalidArgument, "the message has %d bytes, expected 4", len(msg))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.parts == nil {
		m.mu.parts = map[ident.Node]part{}
	}
	m.mu.parts[from.Node] = part{float64(binary.LittleEndian.Uint32(msg)) * unit, time.Now()}
	return nil, nil
}
