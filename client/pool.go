package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/internal/oerr"
	"objstore/s3/rdma"
)

const (
	maxConnections = 32                                   // requests over one link at one time; more wait for each other
	idleLimit      = rdma.ConnectionIdle - 15*time.Second // an older one may be gone at the server
	declineWait    = 10 * time.Second                     // after a server declined to connect, requests go over HTTP for so long
	reconnects     = 2                                    // of one request whose connection the node has ended
)

// connections are the RC connections of one link: made when a request needs one, and kept for the next.
type connections struct {
	slots chan struct{} // one for each connection in a request

	mu struct {
		sync.Mutex
		closed   bool
		free     []*Connection // the last used at the end
		declined time.Time
		decline  error // what the server said then
	}
}

func newConnections() *connections {
	return &connections{slots: make(chan struct{}, maxConnections)}
}

// take returns a connection for one request; the error wraps ErrDeclined when the server makes none for now, and
// is a *railDecline when this host's port cannot. With fresh, it is a new one. Call put.
func (p *connections) take(ctx context.Context, c *Client, q call, fresh bool) (*Connection, error) {
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, oerr.E("client.connection", oerr.KindOf(ctx.Err()), ctx.Err())
	}
	var k *Connection
	var err error
	if !fresh {
		k, err = p.look(q.identity.AccessKey)
	}
	if k == nil && err == nil {
		if k, err = c.connect(ctx, q); errors.Is(err, ErrDeclined) && !worthRetrying(slowDownIn(err)) {
			p.mu.Lock()
			p.mu.declined, p.mu.decline = time.Now(), err
			p.mu.Unlock()
		}
	}
	if err != nil {
		<-p.slots
	}
	if _, own := errors.AsType[portError](err); own {
		err = &railDecline{reason: reasonClientPort, cause: err}
	}
	return k, err
}

// look returns a free connection. Without one, it returns the server's last decline if it is too early to ask again.
// A connection serves only the access key that made it.
func (p *connections) look(accessKey string) (k *Connection, decline error) {
	p.mu.Lock()
	var old []*Connection
	for n := len(p.mu.free); n > 0 && k == nil; n-- {
		last := p.mu.free[n-1]
		p.mu.free = p.mu.free[:n-1]
		if time.Since(last.used) < idleLimit && last.accessKey == accessKey && last.generation == last.rail.state.Load().generation {
			k = last
		} else {
			old = append(old, last)
		}
	}
	if k == nil && time.Since(p.mu.declined) < declineWait {
		decline = p.mu.decline
	}
	p.mu.Unlock()
	for _, o := range old {
		_ = o.Close() // nothing is posted on it
	}
	return k, decline
}

// forgetDecline lets requests ask for connections again.
func (p *connections) forgetDecline() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.declined = time.Time{}
}

// put gives a connection back after a request; good says that the server still has it.
func (p *connections) put(k *Connection, good bool) error {
	defer func() { <-p.slots }()
	k.used = time.Now()
	if good {
		p.mu.Lock()
		keep := !p.mu.closed
		if keep {
			p.mu.free = append(p.mu.free, k)
		}
		p.mu.Unlock()
		if keep {
			return nil
		}
	}
	return k.Close()
}

// close closes the free connections, and the others when they are given back.
func (p *connections) close() error {
	p.mu.Lock()
	p.mu.closed = true
	p.mu.Unlock()
	return p.closeFree()
}

func (p *connections) closeFree() error {
	p.mu.Lock()
	free := p.mu.free
	p.mu.free = nil
	p.mu.Unlock()
	var errs []error
	for _, k := range free {
		errs = append(errs, k.Close())
	}
	return errors.Join(errs...)
}

// overConnection is overDC over a connection. A connection over which something went wrong is closed before it returns,
// so that nothing is written late; the next request makes another. A node may end idle connections, for example those
// of a failed port. It then declines their tokens without touching the memory, and gets the request again on a new one.
// That one may test the failed port, and be declined too.
func (c *Client) overConnection(ctx context.Context, q call, l *lease) (outcome, error) {
	out, err := c.overOneConnection(ctx, q, l, false)
	for i := 0; i < reconnects && out.reason == reasonConnection; i++ {
		out.discardBody()
		out, err = c.overOneConnection(ctx, q, l, true)
	}
	return out, err
}

func (c *Client) overOneConnection(ctx context.Context, q call, l *lease, fresh bool) (outcome, error) {
	k, err := q.link.conns.take(ctx, c, q, fresh)
	if errors.Is(err, ErrDeclined) {
		out := outcome{declined: true, unsent: true, reason: noReason, slowDown: slowDownIn(err)}
		if e, ok := errors.AsType[*Error](err); ok {
			out.reason = cmp.Or(e.Reason, e.Code, noReason)
		}
		return out, nil
	}
	if err != nil {
		return outcome{unsent: true}, unsentError{err}
	}
	out, good, err := k.request(ctx, q, l)
	if closeErr := q.link.conns.put(k, good); closeErr != nil { // the queue pair may still lead to the buffer
		out.discardBody()
		if failed := l.revoke(); failed != nil {
			return outcome{}, errors.Join(closeErr, failed)
		}
		return outcome{}, errors.Join(err, closeErr)
	}
	return out, err
}

// request sends one request with a token of the connection; good says that the connection can be used again.
func (k *Connection) request(ctx context.Context, q call, l *lease) (out outcome, good bool, err error) {
	if q.reads {
		if err := k.Expect(); err != nil {
			return outcome{}, false, &railDecline{reason: reasonClientPort, cause: err}
		}
	}
	out, known, err := k.c.withToken(ctx, q, l, k.token)
	var refused *Error
	switch {
	case !known:
		return out, false, err
	case err != nil: // the server keeps connections over which nothing has failed: all but those of a 5xx
		return out, errors.As(err, &refused) && refused.Status < 500, err
	case out.declined:
		return out, keeps(out.reason) || out.unregistered != nil, nil
	case q.reads && out.result.Bytes > 0:
		wrote, err := k.Arrived(ctx)
		if err == nil && int64(wrote) != out.result.Bytes {
			err = oerr.Errorf("client.request", oerr.Unavailable, "the server wrote %d bytes, expected %d", wrote, out.result.Bytes)
		}
		if err != nil {
			out.discardBody()
			err = fmt.Errorf("the node reported a read as done, but its data did not arrive: %w", err)
			return outcome{}, false, &railDecline{reason: reasonNotDelivered, cause: err}
		}
	}
	return out, true, nil
}

// keeps reports whether a decline leaves the connection as it was.
func keeps(reason string) bool {
	switch reason {
	case "window", "requests", "queue", "staging", "penalty", "operation", "body", rdma.ReasonTLSRequired:
		return true
	}
	return false
}
