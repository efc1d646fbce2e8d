package wire

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// unreachableDialTimeout limits a dial to a peer whose probes fail, so that callers do not wait long for
// a dead node. The probes keep the full timeout, so a distant peer is still found.
const unreachableDialTimeout = 500 * time.Millisecond

// Conn is a TCP stream to a peer's internode port. If it is relayed, RemoteAddr is the relay's.
type Conn struct {
	*net.TCPConn
	path    *path // nil without Paths
	via     ident.Node
	retired atomic.Bool

	sent, lost atomic.Uint32 // the kernel's counts when Paths.Segments last read them
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	if p := c.path; p != nil {
		p.mu.Lock()
		delete(p.mu.conns, c)
		p.mu.Unlock()
	}
	return c.TCPConn.Close()
}

// abort closes c under its user, who gets the error.
func (c *Conn) abort() {
	c.retired.Store(true)
	discardUnsent(c.TCPConn)
	_ = c.Close()
}

// discardUnsent makes Close reset c. Otherwise the kernel would go on sending requests that their callers
// have given up, and deliver them whenever the link returns.
func discardUnsent(c *net.TCPConn) {
	if c != nil {
		_ = c.SetLinger(0) // fails only if c is closed
	}
}

// Retired reports whether c, or the Conn below its TLS, is on a path that is no longer preferred. Its user
// should finish what is in flight, and dial again for the next operation.
func Retired(c net.Conn) bool {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	if b, ok := c.(*BatchConn); ok {
		c = b.Conn
	}
	conn, ok := c.(*Conn)
	return ok && conn.retired.Load()
}

// Dial connects to node, which listens at addr, on the current path. If the path changes meanwhile, it
// starts over on the new one. The caller must authenticate the far end.
func (ps *Paths) Dial(ctx context.Context, node ident.Node, addr string, timeout time.Duration) (*Conn, error) {
	if ps == nil {
		raw, err := DialTCP(ctx, nil, addr, timeout)
		if err != nil {
			return nil, err
		}
		return &Conn{TCPConn: raw}, nil
	}
	const maxPaths = 3 // tried in one call
	p := ps.ensure(node)
	for try := 1; ; try++ {
		c, rerouted, err := ps.dialCurrent(ctx, p, addr, timeout)
		if !rerouted || try == maxPaths {
			return c, err
		}
	}
}

// dialCurrent makes one attempt. rerouted means that it failed because the path changed.
func (ps *Paths) dialCurrent(ctx context.Context, p *path, addr string, timeout time.Duration) (c *Conn, rerouted bool, err error) {
	p.mu.Lock()
	current, route := p.mu.Path, p.mu.route
	p.mu.Unlock()
	if current.State == PathUnreachable {
		timeout = min(timeout, unreachableDialTimeout)
	} else {
		retry.Signal(p.recheck) // a dial often follows a broken connection
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(route, cancel)()
	raw, err := ps.connect(ctx, p.node, current.Via, addr, timeout)
	if err != nil {
		// A busy relay still works, and a new probe through it would be refused too.
		if ctx.Err() == nil && current.State != PathUnreachable && !oerr.Is(err, oerr.Busy) {
			p.reprobe()
		}
		return nil, route.Err() != nil, err
	}
	if current.State == PathUnreachable {
		retry.Signal(p.recheck)
	}
	c = &Conn{TCPConn: raw, path: p, via: current.Via}
	p.mu.Lock()
	if err = route.Err(); err == nil {
		p.mu.conns[c] = struct{}{}
	}
	p.mu.Unlock()
	if err != nil {
		_ = raw.Close() // nothing was sent
		return nil, true, err
	}
	return c, false, nil
}

// connect opens a stream to node: through the relay via, or directly if via is 0.
func (ps *Paths) connect(ctx context.Context, node, via ident.Node, addr string, timeout time.Duration) (*net.TCPConn, error) {
	if via == 0 {
		return DialTCP(ctx, ps.cfg.Names, addr, timeout)
	}
	return ps.dialRelay(ctx, via, node, timeout)
}
