package direct

import (
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

// Limits of a gateway.
const (
	// Budget is what an order has from when it is sent: after it the node has nothing posted.
	Budget = 2 * time.Second
	// AnswerGrace is how much longer a node's answer is waited for before the client is answered.
	AnswerGrace = 2 * time.Second
	// InFlight bounds the bytes that are ordered for one client, over all nodes and requests of this gateway.
	// NewGateway raises it for fast links.
	InFlight = 4 << 20

	leastBudget = 100 * time.Millisecond // an order with less is not sent
	patience    = time.Second            // without an answer for this long, the bytes are had another way meanwhile
	paceWait    = time.Second            // for room among the bytes in flight, and among a node's orders
	queueWait   = 10 * time.Second       // the same for a revocable key, whose orders may be sent at any time
	nodeOrders  = 96                     // that one node has of this gateway at one time: calls of other kinds need room too
	maxSends    = 4                      // of one order that a node refuses for its clock, or after queueing it

	leastOrders   = 3        // that fit in flight to a client, so that reads and writes overlap
	maxOrderBytes = 16 << 20 // the largest buffer of a node's pool
)

// Gateway orders placements for the GETs that this node is asked.
type Gateway struct {
	caller   wire.Caller
	epoch    time.Time
	pace     *pace
	inFlight func() int64
	level    func() uint32
	mu       struct {
		sync.Mutex
		nodes map[ident.Node]*remote
	}
	n struct {
		bytes, orders, transfers atomic.Int64
		reasons                  [reasons]atomic.Int64
	}
}

// remote is what a gateway knows of one node.
type remote struct {
	clock clock
	slots *fair.Pool // nodeOrders, by user and client
	avoid avoidance
}

// NewGateway returns a gateway that orders through caller, itself included. inFlight, such as
// dc.Fabric.InFlightBytes, limits the bytes in flight to one client. Less than InFlight counts as InFlight.
// level returns the cluster's format level.
func NewGateway(caller wire.Caller, inFlight func() int64, level func() uint32) *Gateway {
	g := &Gateway{caller: caller, epoch: time.Now(), pace: newPace(), inFlight: inFlight, level: level}
	g.mu.nodes = map[ident.Node]*remote{}
	return g
}

func (g *Gateway) now() time.Duration { return time.Since(g.epoch) }

func (g *Gateway) node(id ident.Node) *remote {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.mu.nodes[id]
	if r == nil {
		r = &remote{slots: fair.New(nodeOrders)}
		g.mu.nodes[id] = r // bounded by the nodes that group 0 ever knew
	}
	return r
}

// GatewayStats counts since the start what nodes did for this gateway.
type GatewayStats struct {
	Transfers int64            // GETs that ordered something
	Orders    int64            // completed
	Bytes     int64            // of completed orders
	Failures  map[string]int64 // orders that were not completed, by reason
}

// Stats returns the counts now.
func (g *Gateway) Stats() GatewayStats {
	st := GatewayStats{Transfers: g.n.transfers.Load(), Orders: g.n.orders.Load(), Bytes: g.n.bytes.Load(), Failures: map[string]int64{}}
	for _, r := range Reasons() {
		if n := g.n.reasons[r].Load(); n > 0 {
			st.Failures[r.String()] = n
		}
	}
	return st
}
