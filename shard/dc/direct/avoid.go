package direct

import (
	"net/netip"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/dc"
)

const (
	firstProbePause = 250 * time.Millisecond // it doubles with each probe
	maxProbePause   = 8 * time.Second
	avoidLife       = time.Minute // of a failure that no probe has confirmed
	maxAvoided      = 16384       // clients of one node
)

// avoidance remembers for which clients one node does not place.
//
// An order to a frozen node, or to one without a path to the client, takes up to a second to fail.
// Only the first GET should wait for that. Later ones leave the node out, and start a probe in the
// background. The first probe or order that succeeds puts the node back into use. A probe has no
// payload, so it also passes a path that loses large packets. Only a completed order therefore
// resets the pause between probes.
//
// This state affects only speed. What a response says about open writes never depends on it.
type avoidance struct {
	mu struct {
		sync.Mutex
		heard   time.Time // the node's last reply
		silent  *outage   // for all clients; nil if the node replies
		clients map[clientKey]*outage
		probing bool // a node gets one probe at a time
	}
}

// clientKey holds all that a node's refusal can depend on, so one client's failure affects no other.
type clientKey struct {
	peer               dc.Peer
	requester          netip.Addr
	relaxed, revocable bool
}

type outage struct {
	failed time.Time     // the last failure
	probed time.Time     // the end of the last probe, or when an order proved that probe wrong
	pause  time.Duration // from then until the next
	lifted bool          // a probe has succeeded since the last failure
}

// check reports whether the node is avoided. If it returns an outage, the caller must probe the
// node and then call probed.
func (a *avoidance) check(client clientKey) (avoided bool, due *outage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.mu.silent
	if o == nil {
		// A failure expires, in case the probes are turned away for another reason, such as overload.
		if o = a.mu.clients[client]; o == nil || o.lifted || time.Since(o.failed) >= avoidLife {
			return false, nil
		}
	}
	if a.mu.probing || time.Since(o.probed) < o.pause {
		return true, nil
	}
	a.mu.probing = true
	return true, o
}

func (a *avoidance) probed(o *outage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.probing = false
	o.probed, o.pause = time.Now(), retry.Next(o.pause, firstProbePause, maxProbePause)
}

// replied records a sign of life, which may be a refusal.
func (a *avoidance) replied() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.heard, a.mu.silent = time.Now(), nil
}

// markIfSilent avoids the node for all clients, unless it has replied within patience.
func (a *avoidance) markIfSilent() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.silent == nil && time.Since(a.mu.heard) >= patience {
		a.mu.silent = &outage{}
	}
	return a.mu.silent != nil
}

// record takes in the result of an order or a failed probe. It ignores overload, a bad shard and a
// bad memory key, which say nothing about the next order.
func (a *avoidance) record(client clientKey, reason Reason) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch reason {
	case ReasonNone:
		delete(a.mu.clients, client)
	case ReasonOff, ReasonDenied, ReasonUnreachable, ReasonPortDown, ReasonDelivery, ReasonNoAnswer,
		ReasonStopped, ReasonUnsent, ReasonConnection, ReasonSilent:
		if a.mu.clients[client] == nil {
			if a.mu.clients == nil || len(a.mu.clients) >= maxAvoided {
				a.mu.clients = map[clientKey]*outage{}
			}
			a.mu.clients[client] = &outage{}
		}
		o := a.mu.clients[client]
		o.failed = time.Now()
		if o.lifted {
			o.lifted, o.probed = false, o.failed
		}
	}
}

// lift records a successful probe.
func (a *avoidance) lift(client clientKey) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if o := a.mu.clients[client]; o != nil {
		o.lifted = true
	}
}

// Places reports whether node is expected to place for this client. It does not block. If not, the
// caller should read the node's shards itself.
func (tr *Transfer) Places(node ident.Node) bool {
	inTime := tr.t.Revocable || time.Until(tr.postBy) >= leastBudget
	return inTime && !tr.ended(node) && !tr.avoids(node, tr.g.node(node))
}

// avoids reports whether a node is avoided, and starts its probe if one is due.
func (tr *Transfer) avoids(node ident.Node, r *remote) bool {
	avoided, due := r.avoid.check(tr.client)
	if due != nil {
		go func() { // ends with the deadlines of its calls
			defer r.avoid.probed(due)
			tr.probe(node, r)
		}()
	}
	return avoided
}

// probe asks a node to test its path to the client. It writes nothing, so it may outlast the GET.
func (tr *Transfer) probe(node ident.Node, r *remote) {
	o := tr.newOrder([]shard.Placement{{Read: shard.ReadRequest{Length: 1}, Pieces: []shard.Piece{{Len: 1}}}})
	o.probe = true
	o.transfer = ident.New()
	o.remaining = Budget
	res := tr.g.send(node, r, o)
	if ReasonOf(res.err) == ReasonClock {
		res = tr.g.send(node, r, o)
	}
	if reason := ReasonOf(res.err); reason == ReasonNone {
		r.avoid.lift(tr.client)
	} else {
		r.avoid.record(tr.client, reason)
	}
}
