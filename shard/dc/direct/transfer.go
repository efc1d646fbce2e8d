package direct

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/clientwait"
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
}

// Transfer is the orders of one GET. Place may be called by several goroutines; Close after all of them have returned.
type Transfer struct {
	g      *Gateway
	t      Target
	id     ident.ID
	postBy time.Time // other nodes cannot probe the client, so later bytes go through this node
	limit  int64     // bytes in flight to the client
	unhook func() bool
	wg     sync.WaitGroup // orders of which it is not known that nothing is posted any more
	placed atomic.Int64

	mu struct {
		sync.Mutex
		open  map[ident.Node]int // those orders
		any   bool               // something was ordered
		ended bool               // nothing is ordered any more
	}
}

// Begin starts the orders of a GET. When ctx ends, the nodes are told to stop. Close it.
func (g *Gateway) Begin(ctx context.Context, t Target) *Transfer {
	tr := &Transfer{g: g, t: t, id: ident.New(), postBy: clientwait.FromContext(ctx, t.Began).Deadline()}
	tr.limit = max(g.inFlight(), InFlight)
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

// PlacementLimits returns how many placements a batch should have, and how many fit in flight.
func (tr *Transfer) PlacementLimits() (batch, inFlight int) {
	inFlight = int(tr.limit / shard.MaxPlacement)
	return min(inFlight/leastOrders, maxBatch), inFlight
}

// PlaceBatch is Place for up to four placements in one order. It may use ps until Close.
func (tr *Transfer) PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) error {
	err := tr.place(ctx, node, ps)
	if err == nil {
		tr.placed.Add(placedBytes(ps))
		tr.g.n.bytes.Add(placedBytes(ps))
		tr.g.n.orders.Add(1)
	} else if ctx.Err() == nil { // otherwise nobody wants the bytes any more, so there is no fallback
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
	release, err := tr.room(ctx, r, placedBytes(ps))
	if err != nil {
		return err
	}
	if !tr.enter(node) {
		release()
		return notPlaced(ReasonStopped, "the request has ended")
	}
	known := make(chan error, 1)
	go func() {
		defer tr.leave(node)
		defer release()
		tr.order(node, r, ps, known)
	}()
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case err := <-known:
		return err
	case <-timer.C:
		return notPlaced(ReasonSilent, "")
	case <-ctx.Done():
		return notPlaced(ReasonStopped, ctx.Err().Error())
	}
}

// room waits for a place among the node's orders, then for bytes in flight to the client: a node that is slow must not
// keep a client from the others.
func (tr *Transfer) room(ctx context.Context, r *remote, n int64) (release func(), err error) {
	wait, cancel := context.WithTimeout(ctx, paceWait)
	defer cancel()
	select {
	case r.slots <- struct{}{}:
	case <-wait.Done():
		return nil, notPlaced(ReasonPace, "too many orders are with the node")
	}
	give, err := tr.g.pace.take(wait, tr.t.Peer.GID, n, tr.limit)
	if err != nil {
		<-r.slots
		return nil, notPlaced(ReasonPace, "too many bytes are in flight to the client")
	}
	return func() {
		give()
		<-r.slots
	}, nil
}

func (tr *Transfer) enter(node ident.Node) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.mu.ended {
		return false
	}
	if !tr.mu.any {
		tr.mu.any = true
		tr.g.n.transfers.Add(1)
	}
	tr.mu.open[node]++
	tr.wg.Add(1)
	return true
}

func (tr *Transfer) leave(node ident.Node) {
	tr.mu.Lock()
	if tr.mu.open[node]--; tr.mu.open[node] == 0 {
		delete(tr.mu.open, node)
	}
	tr.mu.Unlock()
	tr.wg.Done()
}

// order sends the order, tells known what became of it as soon as that can be told, and returns when nothing of it is
// posted any more.
func (tr *Transfer) order(node ident.Node, r *remote, ps []shard.Placement, known chan<- error) {
	over, err := tr.negotiate(node, r, ps)
	known <- err
	if wait := time.Until(over); wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		<-timer.C
	}
}

// errNoBatches means that a node refused an order's version, as releases without batches do.
var errNoBatches = errors.New("the node takes one placement in an order")

// negotiate sends the placements as one order, or one after another to a node that refuses that.
func (tr *Transfer) negotiate(node ident.Node, r *remote, ps []shard.Placement) (over time.Time, err error) {
	if int64(tr.g.now()) >= r.batchFrom.Load() {
		if over, err = tr.exchange(node, r, ps); !errors.Is(err, errNoBatches) {
			return over, err
		}
		r.batchFrom.Store(int64(tr.g.now() + batchRetry))
	}
	for i := range ps {
		if tr.ended() {
			return over, notPlaced(ReasonStopped, "the request has ended")
		}
		if over, err = tr.exchange(node, r, ps[i:i+1]); err != nil {
			break
		}
	}
	return over, err
}

func (tr *Transfer) ended() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.mu.ended
}

// exchange sends one order, and fails unless the node completed it.
func (tr *Transfer) exchange(node ident.Node, r *remote, ps []shard.Placement) (time.Time, error) {
	a, over, err := tr.send(node, r, ps)
	if err == nil && a.reason == ReasonClock { // nothing was posted; now the clock is known
		a, over, err = tr.send(node, r, ps)
	}
	if err == nil && a.ending != dc.Completed {
		err = notPlaced(a.reason, a.detail)
	}
	return over, err
}

// send makes one call. over is when nothing is posted any more: the zero time where the node has said so.
func (tr *Transfer) send(node ident.Node, r *remote, ps []shard.Placement) (a answer, over time.Time, err error) {
	g, sent := tr.g, time.Now()
	budget := min(Budget, tr.postBy.Sub(sent)).Truncate(time.Millisecond)
	if budget < leastBudget {
		return a, over, notPlaced(ReasonLate, "")
	}
	o := order{transfer: tr.id, remaining: budget, requester: tr.t.Requester, accessKey: tr.t.AccessKey, peer: tr.t.Peer, window: tr.t.Window, placements: ps}
	o.start, o.clock = r.clock.at(g.now())
	// Not the request's context: what was ordered is waited for, whoever has gone.
	ctx, cancel := context.WithDeadline(context.Background(), sent.Add(budget+AnswerGrace))
	defer cancel()
	raw, err := g.caller.Call(ctx, node, wire.MethodDirectPlace, appendOrder(make([]byte, 0, 512), &o))
	if o.window.Relaxed && oerr.Is(err, oerr.InvalidArgument) { // a node that knows the flag also knows batches
		return a, over, notPlaced(ReasonOff, "the node's release lacks the closing READ, which the client requires")
	}
	if len(ps) > 1 && oerr.Is(err, oerr.InvalidArgument) {
		return a, over, errNoBatches
	}
	if err != nil {
		reason, posted := failedCall(err)
		if posted {
			over = sent.Add(budget + AnswerGrace)
		}
		return a, over, notPlaced(reason, oerr.Message(err))
	}
	if a, err = parseAnswer(raw); err != nil || a.ending == dc.Unknown {
		over = sent.Add(budget + AnswerGrace)
	}
	if err != nil {
		return a, over, notPlaced(ReasonOther, oerr.Message(err))
	}
	r.clock.learn(a.start, a.clock, g.now())
	return a, over, nil
}

// failedCall says what a call without an answer means, and whether the node may have something posted. A node's handler
// returns errors only for what it has not begun.
func failedCall(err error) (r Reason, posted bool) {
	switch {
	case wire.Unsent(err):
		return ReasonUnsent, false
	case oerr.Is(err, oerr.DeadlineExceeded):
		return ReasonSilent, true
	case oerr.Is(err, oerr.Unavailable), oerr.Is(err, oerr.Canceled), oerr.Is(err, oerr.Closed):
		return ReasonConnection, true
	case oerr.Is(err, oerr.NotImplemented):
		return ReasonOff, false
	case oerr.Is(err, oerr.Busy):
		return ReasonBusy, false
	}
	return ReasonOther, false
}

// Stop tells the nodes with open orders to stop, and lets none be sent any more. It does not wait.
func (tr *Transfer) Stop() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.mu.ended = true
	for node := range tr.mu.open {
		tr.g.caller.Send(node, wire.MethodDirectCancel, append([]byte(nil), tr.id[:]...)) // lost: the budget ends them
	}
}

// Close ends the transfer. What is still open is stopped. It returns when every node that was ordered has said that
// nothing is posted any more, or the time for that has passed. Call it before the client is answered.
func (tr *Transfer) Close() {
	tr.unhook()
	tr.Stop()
	tr.wg.Wait()
}
