package tcp

import (
	"context"
	"errors"
	"os"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

// maxSlowDials is how many dials of one operation may time out while the peer's other connections work.
const maxSlowDials = 3

type dialResult struct {
	l    *link
	err  error
	slow bool // it timed out, but the peer answered on another connection meanwhile
}

// queueDial returns a new connection or, unless fresh is set, one that becomes idle first.
//
// In a burst, handshakes compete with requests for the CPU. If each read waited for its own, and
// cancelled it when it was hedged, the pool would never grow and the handshakes would never stop.
// So a dial belongs to the pool: it outlives its caller, and at most wire.MaxShardDials are running.
// Closing the client cancels them, which drains the queue.
func (p *peer) queueDial(ctx context.Context, fresh bool) (*link, error) {
	queued := time.Now()
	turn := p.dials
	freed := p.freed
	if fresh {
		freed = nil
	}
	result, left := make(chan dialResult), make(chan struct{})
	defer close(left)
	for tries := 0; ctx.Err() == nil; {
		select {
		case <-freed:
			if l := p.reuse(); l != nil {
				return l, nil
			}
		case turn <- struct{}{}:
			turn = nil
			p.c.spawn(func() { p.dialFor(queued, result, left) })
		case r := <-result:
			tries++
			if !r.slow || tries == maxSlowDials {
				return r.l, r.err
			}
			turn = p.dials
		case <-ctx.Done():
		}
	}
	return nil, oerr.Errorf("shard.tcp.dial", oerr.KindOf(ctx.Err()), "%s: waiting for a connection: %w", p.who, ctx.Err())
}

// dialFor dials for a caller of queueDial, or for the pool if that caller has left.
func (p *peer) dialFor(queued time.Time, result chan<- dialResult, left <-chan struct{}) {
	defer func() { <-p.dials }()
	r := p.dial(queued)
	select {
	case result <- r:
	case <-left:
		if r.l != nil {
			p.park(r.l)
		}
	}
}

// dial opens a connection. It compares the backoff with the time when the caller queued, so one failed dial fails all
// callers that were waiting behind it.
func (p *peer) dial(queued time.Time) dialResult {
	const op = "shard.tcp.dial"
	p.mu.Lock()
	wait := queued.Before(p.mu.notUntil)
	why := p.mu.why
	closed := p.mu.closed
	p.mu.Unlock()
	switch {
	case closed:
		return dialResult{err: oerr.Errorf(op, oerr.Closed, "the client was closed")}
	case wait:
		return dialResult{err: oerr.Errorf(op, oerr.Unavailable, "%s, not tried again yet: %w", p.who, why)}
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(p.c.ctx, p.c.cfg.DialTimeout+p.c.cfg.TLSTimeout)
	defer cancel()
	l, err := p.c.dial(ctx, p)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
		slow := timedOut && p.mu.worked.After(began)
		if !slow {
			p.mu.fails++
			p.mu.notUntil, p.mu.why = time.Now().Add(retry.Backoff(p.mu.fails, minBackoff, p.c.cfg.MaxBackoff)), err
		}
		return dialResult{err: oerr.Errorf(op, oerr.Unavailable, "%s: %w", p.who, err), slow: slow}
	}
	p.mu.fails = 0
	if p.mu.closed {
		l.close()
		return dialResult{err: oerr.Errorf(op, oerr.Closed, "the client was closed")}
	}
	p.mu.busy[l] = struct{}{}
	p.c.n.conns.Add(1)
	return dialResult{l: l}
}
