package tcp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// peer is one remote node: its connections, and its endpoint (endpoint.go, writer.go). A slot is the right to have a
// connection open for an operation; idle connections hold none, but never outnumber the slots.
type peer struct {
	c      *Client
	node   ident.Node
	who    string
	slots  chan struct{}
	dials  chan struct{} // one element per running dial
	freed  chan struct{} // tells those in queueDial that a connection has become idle
	wallet *wallet
	leases leases

	smallSlots   chan struct{} // one element per open small read
	smallReserve chan struct{} // the same, for those that found smallSlots full
	smallDrives  driveSlots

	mu struct {
		sync.Mutex
		idle     []*link // the one used last is at the end
		busy     map[*link]struct{}
		reaper   *time.Timer // runs while there are idle connections
		worked   time.Time   // when a connection last became idle
		fails    int
		notUntil time.Time
		why      error
		closed   bool
	}
}

func newPeer(c *Client, node ident.Node) *peer {
	p := &peer{c: c, node: node, who: fmt.Sprintf("node %d", node), slots: make(chan struct{}, c.cfg.MaxConns), wallet: newWallet()}
	p.dials = make(chan struct{}, wire.MaxShardDials)
	p.freed = make(chan struct{}, c.cfg.MaxConns)
	p.smallReserve = make(chan struct{}, smallReserve)
	p.smallSlots = make(chan struct{}, smallPerPeer)
	p.mu.busy = map[*link]struct{}{}
	return p
}

// checkout returns a connection for one operation. fresh asks for a new one. Every link is given back by exactly one
// of checkin and discard.
func (p *peer) checkout(ctx context.Context, fresh bool) (*link, error) {
	const op = "shard.tcp.dial"
	select {
	case p.slots <- struct{}{}:
	default:
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return nil, oerr.Errorf(op, oerr.KindOf(ctx.Err()), "%s: waiting for one of %d connections: %w", p.who, cap(p.slots), ctx.Err())
		case <-p.c.ctx.Done():
			return nil, oerr.Errorf(op, oerr.Closed, "the client was closed")
		}
	}
	if !fresh {
		if l := p.reuse(); l != nil {
			return l, nil
		}
	}
	l, err := p.queueDial(ctx, fresh)
	if err != nil {
		<-p.slots
		return nil, err
	}
	return l, nil
}

// reuse returns a live idle connection, or nil.
func (p *peer) reuse() *link {
	for {
		l, old := p.popIdle()
		if l == nil {
			return nil
		}
		if !wire.Retired(l.conn) && (!old || l.alive()) {
			l.reused = true
			return l
		}
		p.drop(l)
	}
}

// popIdle takes the most recently used idle connection; old says that it should be looked at.
func (p *peer) popIdle() (l *link, old bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.mu.idle)
	if n == 0 {
		return nil, false
	}
	l = p.mu.idle[n-1]
	p.mu.idle[n-1] = nil
	p.mu.idle = p.mu.idle[:n-1]
	p.mu.busy[l] = struct{}{}
	return l, time.Since(l.idleSince) > probeAfter
}

// checkin gives back a connection on which nothing is under way.
func (p *peer) checkin(l *link) {
	p.park(l)
	<-p.slots
}

// park makes a connection idle.
func (p *peer) park(l *link) {
	p.mu.Lock()
	if p.mu.closed || len(p.mu.idle)+len(p.mu.busy) > cap(p.slots) {
		p.mu.Unlock()
		p.drop(l)
		return
	}
	delete(p.mu.busy, l)
	l.idleSince = time.Now()
	p.mu.worked = l.idleSince
	p.mu.idle = append(p.mu.idle, l)
	if p.mu.reaper == nil {
		p.mu.reaper = time.AfterFunc(p.c.cfg.IdleTimeout, p.reap)
	}
	p.mu.Unlock()
	retry.Signal(p.freed)
}

// discard closes a connection whose state is not known to be clean.
func (p *peer) discard(l *link) {
	p.drop(l)
	<-p.slots
}

func (p *peer) drop(l *link) {
	p.mu.Lock()
	delete(p.mu.busy, l)
	p.mu.Unlock()
	p.c.n.conns.Add(-1)
	l.close()
}

// purge closes the idle connections: one of their kind just turned out to be dead.
func (p *peer) purge() {
	p.mu.Lock()
	idle := p.mu.idle
	p.mu.idle = nil
	p.mu.Unlock()
	for _, l := range idle {
		p.c.n.conns.Add(-1)
		l.close()
	}
}

// reap closes connections that have been idle for IdleTimeout.
func (p *peer) reap() {
	p.mu.Lock()
	p.mu.reaper = nil
	limit := time.Now().Add(-p.c.cfg.IdleTimeout)
	n := 0
	for n < len(p.mu.idle) && !p.mu.idle[n].idleSince.After(limit) {
		n++
	}
	old := p.mu.idle[:n:n]
	p.mu.idle = append([]*link(nil), p.mu.idle[n:]...)
	if len(p.mu.idle) > 0 && !p.mu.closed {
		p.mu.reaper = time.AfterFunc(p.c.cfg.IdleTimeout/2, p.reap)
	}
	p.mu.Unlock()
	for _, l := range old {
		p.c.n.conns.Add(-1)
		l.close()
	}
}

func (p *peer) close() {
	p.mu.Lock()
	p.mu.closed = true
	if p.mu.reaper != nil {
		p.mu.reaper.Stop()
	}
	for l := range p.mu.busy {
		l.close() // its user sees the error and discards it
	}
	p.mu.Unlock()
	p.purge()
}

// do runs one exchange that may be repeated. f's error is the far side's answer when it carries remote, otherwise the
// connection failed; on one that had been idle this is tried once more on a fresh one.
func (p *peer) do(ctx context.Context, op string, f func(l *link) error) error {
	return p.exchange(ctx, op, (*link).begin, f)
}

// exchange is do with another way to apply ctx to the connection.
func (p *peer) exchange(ctx context.Context, op string, begin func(*link, context.Context, time.Duration) func() bool, f func(l *link) error) error {
	for try := 0; ; try++ {
		l, err := p.checkout(ctx, try > 0)
		if err != nil {
			return err
		}
		stop := begin(l, ctx, p.c.cfg.OpTimeout)
		err = f(l)
		uncut := stop()
		var far *farError
		if err == nil || errors.As(err, &far) {
			if uncut {
				p.checkin(l)
			} else {
				p.discard(l)
			}
			if far != nil {
				return far.err
			}
			return nil
		}
		var local *localError
		if errors.As(err, &local) {
			p.leave(l)
			return local.err
		}
		p.broke(ctx, l, err)
		if try > 0 || !l.reused || ctx.Err() != nil || errors.Is(err, errFrame) {
			return connError(ctx, op, p.who, err)
		}
	}
}

// broke discards a connection that failed in an operation with ctx, and the idle ones, which are likely to be dead, too.
// When it failed because the caller gave up, that says nothing about the others.
func (p *peer) broke(ctx context.Context, l *link, err error) {
	p.c.n.broken.Add(1)
	if errors.Is(err, errFrame) {
		p.c.n.garbage.Add(1)
	}
	p.discard(l)
	p.c.cfg.Paths.Recheck(p.node)
	if ended(ctx) != nil {
		return
	}
	p.purge()
	p.wallet.clear() // a restarted server knows none of them
}

// farError marks an error that the far side answered with.
type farError struct{ err error }

func (e *farError) Error() string { return e.err.Error() }
