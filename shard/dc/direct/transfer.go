package direct

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/edge/clientwait"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/dc"
)

// Target is where the bytes of one GET belong, and what the gateway has found out about who asked for them.
type Target struct {
	Peer      dc.Peer
	Window    dc.Window
	Began     time.Time  // when the request's headers had been read
	Requester netip.Addr // the HTTP connection's other end
	AccessKey string

	// Revocable says that the client revokes Window.Key unless it is told that all writes have ended.
	// Close then waits for no node, and the caller must pass WritesEnded on to the client.
	Revocable bool
	Mbps      int // the rate of the client's port; 0 assumes that of this node's fastest port
}

// Transfer is the orders of one GET. Place may be called by several goroutines; Close after all of them have returned.
type Transfer struct {
	g      *Gateway
	t      Target
	id     ident.ID
	client clientKey
	user   string    // for fair shares
	postBy time.Time // the last write to a key that is not revocable: other nodes cannot probe the client
	limit  int64     // bytes in flight to the client
	unhook func() bool
	wg     sync.WaitGroup // orders of which it is not known that nothing is posted any more
	placed atomic.Int64

	mu struct {
		sync.Mutex
		open     map[ident.Node]int  // those orders
		hedged   map[ident.Node]bool // nodes that get no more orders
		unproven int                 // orders whose writes are not proven to have ended
		any      bool                // something was ordered
		ended    bool                // nothing is ordered any more
	}
}

// Begin starts the orders of a GET. When ctx ends, the nodes are told to stop. Close it.
func (g *Gateway) Begin(ctx context.Context, t Target) *Transfer {
	tr := &Transfer{g: g, t: t, id: ident.New(), postBy: clientwait.FromContext(ctx, t.Began).Deadline()}
	tr.client, tr.user = clientKey{t.Peer, t.Requester, t.Window.Relaxed, t.Revocable}, fair.Caller(ctx)
	if t.Mbps > 0 {
		tr.limit = dc.InFlightBytesAt(t.Mbps)
	} else {
		tr.limit = max(g.inFlight(), InFlight)
	}
	tr.mu.open = map[ident.Node]int{}
	tr.unhook = context.AfterFunc(ctx, tr.Stop)
	return tr
}

// Placed returns how many bytes nodes have placed.
func (tr *Transfer) Placed() int64 { return tr.placed.Load() }

// Place has node read and place p, and returns nil when all of its pieces are where they belong. An error has a Reason; the
// node may then still be writing the same bytes, until Close.
func (tr *Transfer) Place(ctx context.Context, node ident.Node, p *shard.Placement) error {
	return tr.PlaceBatch(ctx, node, []shard.Placement{*p})
}

// PlacementLimits returns the limits for calls of PlaceBatch.
func (tr *Transfer) PlacementLimits() shard.PlacementLimits {
	limits := shard.PlacementLimits{Batch: maxBatch, BatchBytes: min(tr.limit/leastOrders, maxOrderBytes), InFlightBytes: tr.limit}
	if tr.g.level() < format.LargeOrders {
		limits.Batch = level5Batch
	}
	return limits
}

// PlaceBatch is Place for several placements in one order. Do not change their pieces afterwards.
func (tr *Transfer) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) error {
	err := tr.place(ctx, node, ps)
	if err == nil {
		tr.placed.Add(placedBytes(ps))
		tr.g.n.bytes.Add(placedBytes(ps))
		tr.g.n.orders.Add(1)
	} else if ctx.Err() == nil { // otherwise nobody wants the bytes any more, or StopNode counts it
		tr.g.n.reasons[ReasonOf(err)].Add(1)
	}
	return err
}

func (tr *Transfer) place(ctx context.Context, node ident.Node, ps []shard.Placement) error {
	if len(ps) == 0 || len(ps) > maxBatch {
		return oerr.Errorf("direct.place", oerr.InvalidArgument, "%d placements, expected 1 to %d", len(ps), maxBatch)
	}
	for i := range ps {
		if err := ps[i].Validate(tr.t.Window.Size); err != nil {
			return err
		}
	}
	r := tr.g.node(node)
	leavePort, release, err := tr.room(ctx, r, placedBytes(ps))
	if err != nil {
		return err
	}
	if tr.avoids(node, r) { // after the wait, in which earlier orders may have failed
		release()
		return notPlaced(ReasonAvoided, "")
	}
	if !tr.enter(node) {
		release()
		return notPlaced(ReasonStopped, "the request has ended")
	}
	known := make(chan error, 2) // from the watchdog and from the order
	go tr.order(node, r, slices.Clone(ps), release, known)
	select {
	case err := <-known:
		return err
	case <-ctx.Done():
		leavePort() // the caller stops the node, but a frozen one would keep the others waiting
		return notPlaced(ReasonStopped, ctx.Err().Error())
	}
}

// watch calls giveUp if an order's node is silent before stop is called. It outlasts the GET, so
// that later ones avoid the node.
func (tr *Transfer) watch(r *remote, giveUp func()) (stop func()) {
	answered := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		for !r.avoid.markIfSilent() { // the node answers other orders, so this one is queued
			if !tr.t.Revocable { // the gateway needs the rest of the client's time
				giveUp()
				return
			}
			select {
			case <-answered:
				return
			case <-time.After(patience / 4):
			}
		}
		r.avoid.record(tr.client, ReasonSilent) // the node may be waiting for the client
		giveUp()
	})
	return func() {
		timer.Stop()
		close(answered)
	}
}

// room waits for bytes in flight to the client, and then for a place among the node's orders. In
// the other order, a slow client would hold places while it waits. leavePort returns the bytes, and
// release returns both. Each may be called twice.
func (tr *Transfer) room(ctx context.Context, r *remote, n int64) (leavePort, release func(), err error) {
	limit, peer := paceWait, tr.t.Peer
	if tr.t.Revocable {
		limit = queueWait
	}
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	give, err := tr.g.pace.take(wait, paceKey{peer.GID, peer.LID, tr.user}, n, tr.limit)
	if err != nil {
		return nil, nil, notPlaced(ReasonPace, "too many bytes are in flight to the client")
	}
	slot, err := r.slots.Acquire(wait, fair.Name(tr.user, peer.Address()), 1)
	if err != nil {
		give()
		return nil, nil, notPlaced(ReasonPace, "too many orders are with the node")
	}
	leavePort = sync.OnceFunc(give)
	return leavePort, sync.OnceFunc(func() {
		slot.Release()
		leavePort()
	}), nil
}

func (tr *Transfer) enter(node ident.Node) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.mu.ended || tr.mu.hedged[node] {
		return false
	}
	if !tr.mu.any {
		tr.mu.any = true
		tr.g.n.transfers.Add(1)
	}
	tr.mu.open[node]++
	tr.mu.unproven++
	tr.wg.Add(1)
	return true
}

func (tr *Transfer) leave(node ident.Node, res result) {
	tr.mu.Lock()
	if !res.open {
		tr.mu.unproven--
	}
	if tr.mu.open[node]--; tr.mu.open[node] == 0 {
		delete(tr.mu.open, node)
	}
	tr.mu.Unlock()
	tr.wg.Done()
}

// order sends the order, and tells known what became of it.
func (tr *Transfer) order(node ident.Node, r *remote, ps []shard.Placement, release func(), known chan<- error) {
	stopWatching := tr.watch(r, func() {
		release() // the other nodes need the room
		known <- notPlaced(ReasonSilent, "")
	})
	res := tr.exchange(node, r, ps)
	stopWatching()
	reason := ReasonOf(res.err)
	if reason == ReasonNone || !tr.ended(node) { // a client that has left may have destroyed its target
		r.avoid.record(tr.client, reason)
	}
	if reason == ReasonAccess {
		tr.Stop() // each further order for this key would break an initiator
	}
	release()
	if wait := time.Until(res.over); wait > 0 && !tr.t.Revocable {
		time.AfterFunc(wait, func() { tr.leave(node, res) })
	} else {
		tr.leave(node, res)
	}
	known <- res.err
}

// ended reports whether node gets no more orders.
func (tr *Transfer) ended(node ident.Node) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.mu.ended || tr.mu.hedged[node]
}

// Stop tells the nodes with open orders to stop, and lets none be sent any more. It does not wait.
func (tr *Transfer) Stop() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.mu.ended = true
	for node := range tr.mu.open {
		tr.cancel(node)
	}
}

// StopNode is Stop for one node, whose drive is too slow. Later transfers do not avoid the node.
func (tr *Transfer) StopNode(node ident.Node) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.mu.hedged[node] {
		return
	}
	if tr.mu.hedged == nil {
		tr.mu.hedged = map[ident.Node]bool{}
	}
	tr.mu.hedged[node] = true
	if open := tr.mu.open[node]; open > 0 {
		tr.g.n.reasons[reasonHedged].Add(int64(open))
		tr.cancel(node)
	}
}

// cancel tells node to stop. If the message is lost, the orders end with their budget.
func (tr *Transfer) cancel(node ident.Node) {
	tr.g.caller.Send(node, wire.MethodDirectCancel, slices.Clone(tr.id[:]))
}

// Close ends the transfer. What is still open is stopped. It returns when every node that was ordered has said that
// nothing is posted any more, or the time for that has passed. Call it before the client is answered. For a
// revocable key it returns at once.
func (tr *Transfer) Close() {
	tr.unhook()
	tr.Stop()
	if !tr.t.Revocable {
		tr.wg.Wait()
	}
}

// WritesEnded reports, after Close, whether every order was either completed or refused before it
// posted anything. The passing of time never makes it true: a frozen node ignores deadlines.
func (tr *Transfer) WritesEnded() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.mu.ended && tr.mu.unproven == 0
}
