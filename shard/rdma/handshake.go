package rdma

import (
	"bytes"
	"context"
	"errors"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/shard"
)

// dial makes a connection: hello, reply, ready. When both sides begin at the same time, the lower node's hello goes on
// and the other's is refused.
func (p *path) dial(ctx context.Context) {
	gen := p.f.gen.Add(1)
	p.mu.Lock()
	if p.connectedLocked() { // the other side's hello came in the meantime
		p.mu.Unlock()
		return
	}
	p.mu.dialing = gen
	p.mu.Unlock()
	e, err := p.sayHello(ctx, gen)
	p.mu.Lock()
	var reason shard.Reason
	up, crossed := false, p.mu.dialing != gen
	if p.mu.dialing == gen {
		p.mu.dialing = 0
	}
	switch {
	case err == nil && !crossed && p.mu.building == e:
		up = true
		p.mu.building, p.mu.ready = nil, e
		p.changedLocked()
	case err == nil || crossed || oerr.Is(err, oerr.InProgress) || (oerr.Is(err, oerr.Canceled) && ctx.Err() == nil): // the other side's hello goes on, or the rail went down under it
		p.mu.until = time.Now().Add(crossedWait)
	default:
		reason = p.handshakeFailedLocked(err)
	}
	p.mu.Unlock()
	switch {
	case e == nil:
	case !up:
		e.retire(shard.ReasonConnecting)
	default:
		p.r.n.made.Add(1)
		p.f.event(Event{Kind: "path_up", Rail: p.r.cfg.String(), Peer: p.node})
	}
	if reason != shard.ReasonNone && ctx.Err() == nil { // a hello that gave way to the peer's has not failed
		p.reportFailedHandshake(reason, err)
	}
}

// handshakeFailedLocked counts a failed handshake against the path, and returns the reason to report.
func (p *path) handshakeFailedLocked(err error) shard.Reason {
	reason := shard.ReasonConnecting
	if oerr.Is(err, oerr.NotImplemented) || oerr.Is(err, oerr.PermissionDenied) || oerr.Is(err, oerr.InvalidArgument) {
		reason = shard.ReasonPeer
	}
	p.failedLocked(reason, err)
	if reason != shard.ReasonPeer && p.mu.fails >= circuitAfter && !errors.Is(err, errPeerNotReady) {
		return shard.ReasonCircuit
	}
	return reason
}

func (p *path) reportFailedHandshake(reason shard.Reason, err error) {
	p.r.n.connectFailed.Add(1)
	p.f.event(Event{Kind: "path_failed", Rail: p.r.cfg.String(), Peer: p.node, Reason: reason, Err: err})
}

// answerFailed counts a handshake that the other side began and that failed here. A side that counted only its own would dial at
// once, cut the other's attempt short, and give way to the next: it would never pause, and never know why the path is down.
// The caller counts in p.mu.answers, so no hello of this side begins before the pause is set.
func (p *path) answerFailed(err error) {
	p.mu.Lock()
	reason := p.handshakeFailedLocked(err)
	p.mu.Unlock()
	if p.f.ctx.Err() == nil {
		p.reportFailedHandshake(reason, err)
	}
}

// sayHello returns an endpoint that is in service on both sides; with an error one to retire, or none.
func (p *path) sayHello(ctx context.Context, gen uint64) (*endpoint, error) {
	remote, err := p.findRemote(ctx)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	crossed := p.mu.dialing != gen
	p.mu.Unlock()
	if crossed { // a hello now would replace the connection that the peer has just made
		return nil, oerr.Errorf("rdma.hello", oerr.InProgress, "node %d said hello first", p.node)
	}
	e, err := newEndpoint(p, gen, remote)
	if err != nil {
		return nil, err
	}
	hctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	raw, err := p.f.cfg.Caller.Call(hctx, p.node, wire.MethodRDMAHello, e.mine.append(nil))
	if err != nil {
		return e, err
	}
	reply, err := parseHello(raw)
	if err == nil && (reply.gen != gen || reply.rail != e.mine.rail) {
		err = oerr.Errorf("rdma.hello", oerr.InvalidArgument, "node %d replies for generation %d, expected %d", p.node, reply.gen, gen)
	}
	if err == nil {
		err = e.connect(reply)
	}
	if err != nil {
		return e, err
	}
	p.adopt(e)
	rctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	if _, err = p.f.cfg.Caller.Call(rctx, p.node, wire.MethodRDMAReady, ready{e.mine.rail, gen}.append(nil)); err != nil {
		return e, err
	}
	return e, e.probe(rctx)
}

// adopt makes e, whose hello was answered, the connection being made: from here on the other side may offer. A hello of the other side may
// have been answered here meanwhile, but it does not answer while it says one: it had ended before, and of that connection the
// other side has nothing any more.
func (p *path) adopt(e *endpoint) {
	p.mu.Lock()
	old := []*endpoint{p.mu.ready, p.mu.building}
	p.mu.dialing, p.mu.building = e.gen, e
	p.mu.Unlock()
	for _, o := range old {
		if o != nil {
			o.retire(shard.ReasonGeneration)
		}
	}
}

// probe reads the other side's page: the path carries packets of the full size, and the other side is who it says.
func (e *endpoint) probe(ctx context.Context) error {
	const op = "rdma.probe"
	f := e.r.f
	var at int
	select {
	case at = <-f.pages:
	case <-ctx.Done():
		return oerr.E(op, oerr.KindOf(ctx.Err()), ctx.Err())
	}
	page := f.cfg.Memory.Bytes()[at : at+probeSize]
	clear(page)
	d := descriptor{count: 1, pieces: [maxPieces]piece{{e.peer.probeAddr, probeSize, e.peer.probeKey}}}
	pulled := make(chan error, 1)
	go func() { pulled <- e.pull(ctx, e.reads(&d, at)) }()
	select {
	case err := <-pulled:
		defer func() { f.pages <- at }()
		if err != nil {
			return err
		}
	case <-ctx.Done(): // a device that has stopped answering may keep the page; the path must not wait for it
		go func() {
			<-pulled
			f.pages <- at
		}()
		return oerr.E(op, oerr.KindOf(ctx.Err()), ctx.Err())
	}
	if !bytes.Equal(page, probePage(e.peer.start)) {
		return oerr.Errorf(op, oerr.Unavailable, "node %d: its page is not what was expected: the path does not carry packets of %d bytes, or leads elsewhere",
			e.p.node, e.mtu.Bytes())
	}
	return nil
}

// probePage is what a process's page has in it.
func probePage(start ident.ID) []byte { return bytes.Repeat(start[:], probeSize/len(start)) }

// Handle registers the calls of the handshake.
func (f *Fabric) Handle(handle func(m wire.Method, role wire.Role, h wire.Handler)) {
	handle(wire.MethodRDMAHello, wire.RoleNode, f.handleHello)
	handle(wire.MethodRDMAReady, wire.RoleNode, f.handleReady)
	handle(wire.MethodRDMARails, wire.RoleNode, f.handleRails)
	handle(wire.MethodRDMAClosed, wire.RoleNode, f.handleClosed)
}

func (f *Fabric) handleHello(ctx context.Context, from wire.Peer, req []byte) ([]byte, error) {
	h, err := parseHello(req)
	if err != nil {
		f.refused(from.Node, err)
		return nil, err
	}
	p, err := f.path(from.Node, int(h.rail))
	if err != nil {
		return nil, err
	}
	return p.hello(h)
}

// hello answers the other side's. It retires whatever endpoint there was: the other side has none of it any more.
func (p *path) hello(h hello) ([]byte, error) {
	const op = "rdma.hello"
	p.mu.Lock()
	switch {
	case p.mu.closed:
		p.mu.Unlock()
		return nil, oerr.Errorf(op, oerr.Unavailable, "the node is stopping")
	case h.start == p.mu.start && h.gen <= p.mu.seen:
		p.mu.Unlock()
		err := oerr.Errorf(op, oerr.InvalidArgument, "hello of generation %d after %d: sent again, or late", h.gen, p.mu.seen)
		p.f.refused(p.node, err)
		return nil, err
	case p.mu.dialing != 0 && ident.Node(p.f.self.Load()) < p.node:
		p.mu.Unlock()
		return nil, oerr.Errorf(op, oerr.InProgress, "node %d is saying hello itself", p.f.self.Load())
	}
	p.mu.dialing = 0 // this side's hello, if there is one, gives way
	p.mu.start, p.mu.seen = h.start, h.gen
	old := []*endpoint{p.mu.ready, p.mu.building}
	p.mu.answers++
	p.mu.Unlock()
	defer p.answered()
	for _, e := range old {
		if e != nil {
			e.retire(shard.ReasonGeneration)
		}
	}
	e, err := newEndpoint(p, h.gen, remoteRail{number: h.rail, gids: []verbs.GID{h.gid}})
	if err != nil {
		return nil, err
	}
	if err := e.connect(h); err != nil {
		e.retire(shard.ReasonConnecting)
		p.answerFailed(err)
		return nil, err
	}
	p.mu.Lock()
	if p.mu.closed || p.mu.seen != h.gen || p.mu.start != h.start || p.mu.dialing != 0 || p.mu.ready != nil {
		p.mu.Unlock()
		e.retire(shard.ReasonGeneration)
		return nil, oerr.Errorf(op, oerr.Canceled, "another hello came, or was answered")
	}
	p.mu.building = e
	p.changedLocked()
	p.mu.Unlock()
	time.AfterFunc(readyTimeout, func() { p.expire(e) })
	return e.mine.append(nil), nil
}

// answered ends the answer to a hello or a ready. Where no connection came of it, this side may say its own.
func (p *path) answered() {
	p.mu.Lock()
	p.mu.answers--
	p.mu.Unlock()
	p.wake()
}

// expire gives up a connection that the other side never called ready.
func (p *path) expire(e *endpoint) {
	p.mu.Lock()
	ready := p.mu.ready == e
	p.mu.Unlock()
	if !ready { // retired long ago, or left
		e.retire(shard.ReasonConnecting)
	}
}

func (f *Fabric) handleReady(ctx context.Context, from wire.Peer, req []byte) ([]byte, error) {
	const op = "rdma.ready"
	r, err := parseReady(req)
	if err != nil {
		f.refused(from.Node, err)
		return nil, err
	}
	p, err := f.path(from.Node, int(r.rail))
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	e := p.mu.building
	if e == nil || e.gen != r.gen || p.mu.dialing == r.gen {
		p.mu.Unlock()
		err := oerr.Errorf(op, oerr.InvalidArgument, "no connection of generation %d is being made", r.gen)
		f.refused(from.Node, err)
		return nil, err
	}
	p.mu.answers++
	p.mu.Unlock()
	defer p.answered()
	if err := e.probe(ctx); err != nil {
		e.retire(shard.ReasonTransport)
		p.answerFailed(err)
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.building != e {
		return nil, oerr.Errorf(op, oerr.Canceled, "the connection was given up")
	}
	p.mu.building, p.mu.ready = nil, e
	p.changedLocked()
	p.r.n.made.Add(1)
	p.f.event(Event{Kind: "path_up", Rail: p.r.cfg.String(), Peer: p.node})
	return nil, nil
}

// refused counts what a correct node does not send.
func (f *Fabric) refused(node ident.Node, err error) {
	f.n.refused.Add(1)
	f.event(Event{Kind: "hello_refused", Peer: node, Err: err})
}
