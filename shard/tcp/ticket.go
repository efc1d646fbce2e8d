package tcp

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// PlainMagic begins a plaintext shard connection (wire.Server.HandlePlain); the first half of a ticket follows.
const PlainMagic = "objshrd1"

// Limits of tickets.
const (
	ticketHalf     = 32 // bytes: the client shows the first half, the server answers with the second
	ticketSize     = 2 * ticketHalf
	ticketLife     = 30 * time.Second
	ticketUse      = 20 * time.Second // the client does not show one older than this
	ticketBatch    = 16               // in one call
	ticketsPerNode = 512
)

// Tickets gives out one-time tickets for plaintext connections and takes them back. A ticket is bound to the node that
// asked for it over mutual TLS, is valid for 30 s and once.
type Tickets struct {
	now func() time.Time
	mu  struct {
		sync.Mutex
		open  map[[ticketHalf]byte]ticket
		count map[ident.Node]int
	}
}

type ticket struct {
	node  ident.Node
	proof [ticketHalf]byte
	until time.Time
}

// NewTickets returns an empty set.
func NewTickets() *Tickets {
	t := &Tickets{now: time.Now}
	t.mu.open = map[[ticketHalf]byte]ticket{}
	t.mu.count = map[ident.Node]int{}
	return t
}

// Handler answers wire.MethodShardTicket: the request is the number of tickets, the reply is the tickets.
func (t *Tickets) Handler() wire.Handler {
	return func(_ context.Context, p wire.Peer, req []byte) ([]byte, error) {
		if len(req) != 1 || req[0] == 0 || req[0] > ticketBatch {
			return nil, oerr.Errorf("shard.tcp.ticket", oerr.InvalidArgument, "read request % x, expected one byte from 1 to %d", req, ticketBatch)
		}
		return t.issue(p.Node, int(req[0]))
	}
}

func (t *Tickets) issue(node ident.Node, n int) ([]byte, error) {
	out := make([]byte, n*ticketSize)
	rand.Read(out)
	now := t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.count[node]+n > ticketsPerNode {
		t.expireLocked(now)
	}
	if t.mu.count[node]+n > ticketsPerNode {
		return nil, oerr.Errorf("shard.tcp.ticket", oerr.Busy, "node %d has %d unused tickets", node, t.mu.count[node])
	}
	for i := range n {
		b := out[i*ticketSize:]
		t.mu.open[[ticketHalf]byte(b)] = ticket{node, [ticketHalf]byte(b[ticketHalf:]), now.Add(ticketLife)}
	}
	t.mu.count[node] += n
	return out, nil
}

func (t *Tickets) expireLocked(now time.Time) {
	for k, v := range t.mu.open {
		if now.After(v.until) {
			t.dropLocked(k, v)
		}
	}
}

func (t *Tickets) dropLocked(k [ticketHalf]byte, v ticket) {
	delete(t.mu.open, k)
	if t.mu.count[v.node]--; t.mu.count[v.node] == 0 {
		delete(t.mu.count, v.node)
	}
}

// take consumes a ticket. The lookup is by a 256-bit random value: how long it takes tells nothing useful.
func (t *Tickets) take(half [ticketHalf]byte) (node ident.Node, proof [ticketHalf]byte, ok bool) {
	now := t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	v, ok := t.mu.open[half]
	if !ok {
		return 0, proof, false
	}
	t.dropLocked(half, v)
	return v.node, v.proof, !now.After(v.until)
}

// wallet is the client's store of tickets for one node.
type wallet struct {
	filling chan struct{} // holds one while a batch is fetched
	mu      struct {
		sync.Mutex
		has [][ticketSize]byte
		got time.Time
	}
}

func newWallet() *wallet { return &wallet{filling: make(chan struct{}, 1)} }

// ticket takes one, fetching a batch when there is none that is fresh. Of many dials at once, one fetches for all: the far
// side has room for only so many tickets of one node, and those that nobody shows take it for ticketLife.
func (w *wallet) ticket(ctx context.Context, caller wire.Caller, node ident.Node) ([ticketSize]byte, error) {
	if t, ok := w.take(); ok {
		return t, nil
	}
	select {
	case w.filling <- struct{}{}:
		defer func() { <-w.filling }()
	case <-ctx.Done():
		return [ticketSize]byte{}, oerr.E("shard.tcp.ticket", oerr.KindOf(ctx.Err()), ctx.Err())
	}
	if t, ok := w.take(); ok { // fetched meanwhile
		return t, nil
	}
	now := time.Now()
	b, err := caller.Call(ctx, node, wire.MethodShardTicket, []byte{ticketBatch})
	if err != nil {
		return [ticketSize]byte{}, err
	}
	if len(b) != ticketBatch*ticketSize {
		return [ticketSize]byte{}, oerr.Errorf("shard.tcp.ticket", oerr.Unavailable, "node %d: read %d bytes of tickets, expected %d", node, len(b), ticketBatch*ticketSize)
	}
	fresh := make([][ticketSize]byte, ticketBatch)
	for i := range fresh {
		fresh[i] = [ticketSize]byte(b[i*ticketSize:])
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.has, w.mu.got = fresh[1:], now
	return fresh[0], nil
}

func (w *wallet) take() (t [ticketSize]byte, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := len(w.mu.has)
	if n == 0 || time.Since(w.mu.got) >= ticketUse {
		return t, false
	}
	t, w.mu.has = w.mu.has[n-1], w.mu.has[:n-1]
	return t, true
}

func (w *wallet) clear() {
	w.mu.Lock()
	w.mu.has = nil
	w.mu.Unlock()
}
