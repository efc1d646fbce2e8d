package direct

import (
	"context"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/dc"
)

// result is what became of an order.
type result struct {
	err  error     // nil if it was completed
	open bool      // a write may have been posted that the client has not acknowledged
	over time.Time // when a node that is running has stopped writing; zero if it has said so
}

// newOrder states in every order what the node must support, such as the closing READ or a revocable
// key. A node refuses a flag that it does not know before it posts anything.
func (tr *Transfer) newOrder(ps []shard.Placement) order {
	return order{transfer: tr.id, requester: tr.t.Requester, accessKey: tr.t.AccessKey,
		peer: tr.t.Peer, window: tr.t.Window, revocable: tr.t.Revocable, placements: ps}
}

// exchange sends one order. It repeats one that lacked the node's clock, or that timed out in the
// node's queue: a read by the gateway would only add to that node's load.
//
// Learning the clock costs a round trip for the first order to a process, and after a minute without
// one. Having the node confirm with the gateway before each write would cost one for every order.
func (tr *Transfer) exchange(node ident.Node, r *remote, ps []shard.Placement) (res result) {
	o := tr.newOrder(ps)
	for range maxSends {
		if tr.ended(node) {
			return result{err: notPlaced(ReasonStopped, "the request has ended")}
		}
		sent := time.Now()
		o.remaining = Budget
		if !o.revocable {
			o.remaining = min(Budget, tr.postBy.Sub(sent)).Truncate(time.Millisecond)
		}
		if o.remaining < leastBudget {
			return result{err: notPlaced(ReasonLate, "")}
		}
		res = tr.g.send(node, r, o)
		reason := ReasonOf(res.err)
		queued := o.revocable && reason == ReasonBusy && time.Since(sent) >= shareWait
		if res.open || (reason != ReasonClock && !queued) {
			break
		}
	}
	return res
}

// send makes one call.
func (g *Gateway) send(node ident.Node, r *remote, o order) result {
	over := time.Now().Add(o.remaining + AnswerGrace)
	o.start, o.clock = r.clock.at(g.now())
	// Not the request's context: what was ordered is waited for, whoever has gone.
	ctx, cancel := context.WithDeadline(context.Background(), over)
	defer cancel()
	raw, err := g.caller.Call(ctx, node, wire.MethodDirectPlace, appendOrder(make([]byte, 0, 512), &o))
	if wire.Unsent(err) {
		return result{err: notPlaced(ReasonUnsent, oerr.Message(err))}
	}
	if refusal := refusalOf(err); refusal != nil {
		r.avoid.replied()
		return result{err: refusal}
	}
	var a answer
	if err == nil {
		a, err = parseAnswer(raw)
	}
	if err != nil {
		return result{err: notPlaced(lostReason(err), oerr.Message(err)), open: true, over: over}
	}
	r.avoid.replied()
	r.clock.learn(a.start, a.clock, g.now())
	if a.ending == dc.Completed {
		return result{}
	}
	res := result{err: notPlaced(a.reason, a.detail), open: a.ending != dc.NonePosted}
	if a.ending == dc.Unknown {
		res.over = over
	}
	return res
}

// refusalOf recognises the errors of a call that prove that the node has not begun the order. It
// returns nil for any other.
func refusalOf(err error) error {
	switch {
	case oerr.Is(err, oerr.InvalidArgument):
		return notPlaced(ReasonOther, oerr.Message(err))
	case oerr.Is(err, oerr.NotImplemented):
		return notPlaced(ReasonOff, oerr.Message(err))
	case oerr.Is(err, oerr.Busy):
		return notPlaced(ReasonBusy, oerr.Message(err))
	}
	return nil
}

// lostReason classifies a call that ended without a usable answer.
func lostReason(err error) Reason {
	switch {
	case oerr.Is(err, oerr.DeadlineExceeded):
		return ReasonSilent
	case oerr.Is(err, oerr.Unavailable), oerr.Is(err, oerr.Canceled), oerr.Is(err, oerr.Closed):
		return ReasonConnection
	}
	return ReasonOther
}
