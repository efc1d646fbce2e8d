package rdma

import (
	"context"
	"fmt"
	"sync"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard"
)

// path is one other node over one rail. Its goroutine makes the connection whenever there is none, after a pause that
// grows with each failure in a row: that is the circuit. A path is only ready when a probe went through in both directions.
type path struct {
	f    *Fabric
	r    *rail
	node ident.Node
	peer *peerState
	kick chan struct{} // capacity 1: look again
	done chan struct{} // closed when the goroutine has ended
	stop context.CancelFunc
	born time.Time
	mu   struct {
		sync.Mutex
		ready    *endpoint
		building *endpoint // replied to a hello, or said ready: not known to be in service on the other side
		dialing  uint64    // generation of this side's hello under way; 0: none
		answers  int       // handshake calls of the other side that are being answered: this side says no hello meanwhile
		start    ident.ID  // process of the hello seen last, and its generation: no hello is taken twice
		seen     uint64
		fails    int // in a row
		until    time.Time
		reason   shard.Reason // of the last failure
		why      error
		lost     uint64 // generation that was ready last, and why it went
		lostWhy  shard.Reason
		lostAt   time.Time
		strange  time.Time // since when the other side names connections that are not this one; zero: it does not
		closed   bool
	}
}

func newPath(f *Fabric, r *rail, node ident.Node, peer *peerState) *path {
	p := &path{f: f, r: r, node: node, peer: peer, kick: make(chan struct{}, 1), done: make(chan struct{}), born: time.Now()}
	if node < ident.Node(f.self.Load()) {
		p.mu.until = p.born.Add(higherWaits)
	}
	return p
}

// run keeps the path connected until ctx ends, then takes it down.
func (p *path) run(ctx context.Context) {
	defer close(p.done)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		wait, due := p.due()
		if due {
			p.dial(ctx)
			continue
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
		case <-p.kick:
		case <-timer.C:
		}
	}
	p.mu.Lock()
	p.mu.closed = true
	eps := []*endpoint{p.mu.ready, p.mu.building}
	p.mu.Unlock()
	for _, e := range eps {
		if e != nil {
			e.retire(shard.ReasonEnded)
		}
	}
	p.r.mu.Lock()
	delete(p.r.mu.paths, p)
	p.r.mu.Unlock()
}

// due says whether to dial now, else how long to wait for a reason to look again.
func (p *path) due() (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.connectedLocked() || p.r.up() != nil {
		return cadence.Align(recheckEvery), false
	}
	if wait := time.Until(p.mu.until); wait > 0 {
		return wait, false
	}
	return 0, true
}

// connectedLocked reports whether there is a connection, or one is being made of a hello of the other side.
func (p *path) connectedLocked() bool {
	return p.mu.ready != nil || p.mu.building != nil || p.mu.answers > 0
}

func (p *path) wake() {
	retry.Signal(p.kick)
}

func (p *path) changedLocked() {
	p.peer.notify()
	p.wake()
}

// failed notes a failure and sets the pause before the next try.
func (p *path) failedLocked(reason shard.Reason, why error) {
	p.mu.fails++
	p.mu.reason, p.mu.why = reason, why
	p.mu.until = time.Now().Add(retry.Backoff(p.mu.fails, minCooldown, maxCooldown))
}

// lost hears that an endpoint was retired.
func (p *path) lost(e *endpoint, reason shard.Reason) {
	p.mu.Lock()
	was := p.mu.ready == e
	if was {
		p.mu.ready, p.mu.lost, p.mu.lostWhy = nil, e.gen, reason
		p.mu.lostAt = time.Now()
		if time.Since(e.born) > provenAfter {
			p.mu.fails = 0
		}
		if reason == shard.ReasonGeneration { // the other side made a new one
			p.mu.until = time.Now()
		} else {
			p.failedLocked(reason, fmt.Errorf("the connection was closed (%s)", reason))
		}
	}
	if p.mu.building == e {
		p.mu.building = nil
	}
	p.changedLocked()
	p.mu.Unlock()
	if was {
		p.r.n.lost(reason)
		p.f.event(Event{Kind: "path_down", Rail: p.r.cfg.String(), Peer: p.node, Reason: reason})
	}
}

// drop gives up whatever connection there is.
func (p *path) drop(reason shard.Reason, why error) {
	p.mu.Lock()
	eps := []*endpoint{p.mu.ready, p.mu.building}
	p.mu.Unlock()
	for _, e := range eps {
		if e != nil {
			e.retire(reason)
		}
	}
	p.mu.Lock()
	p.mu.why = why
	p.mu.Unlock()
}

// dropUnfit gives up a connection whose packets are larger than the port can carry now, or whose address has changed.
func (p *path) dropUnfit(mtu verbs.MTU, addr portAddress) {
	if e := p.current(); e != nil && (e.mtu > mtu || !e.validAt(addr)) {
		e.retire(shard.ReasonTransport)
	}
}

// usable reports whether the path is ready, or else young: likely to connect soon, and worth waiting for.
func (p *path) usable() (ready bool, young bool, reason shard.Reason) {
	if p.r.up() != nil {
		return false, false, shard.ReasonNoRail
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.mu.ready != nil:
		return true, false, shard.ReasonNone
	case p.mu.fails == 0 && time.Since(p.born) < youngFor:
		return false, true, shard.ReasonConnecting
	case p.mu.reason == shard.ReasonPeer:
		return false, false, shard.ReasonPeer
	case p.mu.fails >= circuitAfter:
		return false, false, shard.ReasonCircuit
	case p.f.cfg.Require && time.Since(p.mu.lostAt) < connectWait: // without TCP, the alternative to waiting is to fail
		return false, true, shard.ReasonConnecting
	}
	return false, false, shard.ReasonConnecting
}

// current returns the endpoint in service, or nil.
func (p *path) current() *endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.ready
}

// of returns the endpoint of a generation, or reports that it is being made.
func (p *path) of(gen uint64) (e *endpoint, building bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.ready != nil && p.mu.ready.gen == gen {
		p.mu.strange = time.Time{}
		return p.mu.ready, false
	}
	return nil, p.mu.building != nil && p.mu.building.gen == gen
}

// why is why there is no endpoint of a generation: what a transfer on it ran into, if it was the last.
func (p *path) why(gen uint64) shard.Reason {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.lost == gen && p.mu.lostWhy != shard.ReasonEnded {
		return p.mu.lostWhy
	}
	return shard.ReasonGeneration
}

// strangeLocked notes an offer on another connection. One or two are left over from the connection before; when it goes on,
// the sides disagree on which one there is, and this one is given up to agree again.
func (p *path) strangeLocked() {
	e := p.mu.ready
	switch now := time.Now(); {
	case p.mu.strange.IsZero() || p.mu.strange.Before(e.born):
		p.mu.strange = now
	case now.Sub(p.mu.strange) > strangeFor:
		p.mu.strange = time.Time{}
		go e.retire(shard.ReasonConnecting) // not under the lock
	}
}
