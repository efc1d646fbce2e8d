package httpserver

import (
	"container/list"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"objstore/internal/fair"
	"objstore/internal/newcomers"
	"objstore/internal/wire"
)

// newConnGrace is how long a new connection is safe from eviction, so that a burst of healthy
// clients waits in the kernel's backlog instead.
const newConnGrace = time.Second

// fairListener limits a port's connections. If it merely stopped accepting, one client's idle or
// stalled connections would lock everyone out. So a full listener evicts a connection.
//
// A connection belongs to the user of its last verified request, and before that to its address.
// It is protected during such a request, within the user's share. Otherwise it is evictable: idle,
// sending headers, or unverified. The owner with the most evictable connections loses its oldest.
//
// Invariant: a quarter of a full listener's connections are evictable. Only one goroutine may call
// Accept, as http.Server does.
type fairListener struct {
	net.Listener
	log       *slog.Logger
	warn      rate.Sometimes
	open      chan struct{} // one for each connection
	protected *fair.Pool
	closed    context.Context
	cancel    context.CancelFunc
	mu        struct {
		sync.Mutex
		evictable map[string]*list.List // of *fairConn, by owner, oldest first; none is empty
	}
}

func newFairListener(inner net.Listener, connections int, log *slog.Logger) *fairListener {
	l := &fairListener{Listener: inner, log: log, warn: rate.Sometimes{Interval: failureEvery},
		open: make(chan struct{}, connections), protected: fair.New(int64(connections * 3 / 4))}
	l.closed, l.cancel = context.WithCancel(context.Background())
	l.mu.evictable = map[string]*list.List{}
	return l
}

func (l *fairListener) Close() error {
	l.cancel()
	return l.Listener.Close()
}

func (l *fairListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.makeRoom() {
		abort(socket)
		return nil, net.ErrClosed
	}
	c := &fairConn{BatchConn: wire.BatchConn{Conn: socket}, listener: l, accepted: time.Now(),
		owner: newcomers.Origin(socket.RemoteAddr()).String()}
	c.unprotect()
	return c, nil
}

// makeRoom takes a place for one connection. It reports false once the listener is closed.
func (l *fairListener) makeRoom() bool {
	for {
		select {
		case l.open <- struct{}{}:
			return true
		default:
		}
		victim, wait := l.removeVictim()
		if victim != nil {
			abort(victim.Conn)
			l.warn.Do(func() {
				l.log.Warn("too many connections; closing idle and stalled ones of the client that has the most",
					"listener", l.Addr().String(), "limit", cap(l.open), "client", victim.owner)
			})
			continue
		}
		select {
		case l.open <- struct{}{}:
			return true
		case <-l.closed.Done():
			return false
		case <-time.After(wait):
		}
	}
}

// removeVictim frees the place of the connection to evict, or says when to try again.
func (l *fairListener) removeVictim() (victim *fairConn, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	most := 0
	for _, conns := range l.mu.evictable {
		if conns.Len() > most {
			victim, most = conns.Front().Value.(*fairConn), conns.Len()
		}
	}
	if victim == nil { // they have just been closed
		return nil, newConnGrace
	}
	if wait = newConnGrace - time.Since(victim.accepted); wait > 0 {
		return nil, wait
	}
	victim.removeLocked()
	return victim, 0
}

// abort closes a socket without lingering.
func abort(socket net.Conn) {
	if lingering, ok := socket.(lingerConn); ok {
		socket = lingering.TCPConn
	}
	_ = socket.Close() // there is nobody to tell
}

// fairConn is a connection of a fairListener.
type fairConn struct {
	wire.BatchConn // for gatherWrites
	listener       *fairListener
	accepted       time.Time

	// Guarded by listener.mu.
	owner      string
	evictable  *list.Element // nil while protected, and once removed
	protection fair.Lease
	removed    bool
}

// SyscallConn exposes the socket, which the S3 edge needs to probe RDMA clients.
func (c *fairConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, syscall.ENOTSOCK
}

func (c *fairConn) Close() error {
	c.unprotect() // closing may linger
	err := c.Conn.Close()
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.removeLocked()
	return err
}

// claim gives the connection to the user of its current request.
func (c *fairConn) claim(user string) {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	if c.evictable == nil {
		return
	}
	c.detachLocked()
	c.owner = user
	var ok bool
	if c.protection, ok = c.listener.protected.TryAcquire(user, 1); !ok {
		c.enlistLocked()
	}
}

// unprotect makes the connection its owner's newest evictable one.
func (c *fairConn) unprotect() {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	if !c.removed {
		c.detachLocked()
		c.enlistLocked()
	}
}

func (c *fairConn) enlistLocked() {
	owners := c.listener.mu.evictable
	if owners[c.owner] == nil {
		owners[c.owner] = list.New()
	}
	c.evictable = owners[c.owner].PushBack(c)
}

func (c *fairConn) detachLocked() {
	c.protection.Release()
	if c.evictable == nil {
		return
	}
	conns := c.listener.mu.evictable[c.owner]
	conns.Remove(c.evictable)
	c.evictable = nil
	if conns.Len() == 0 {
		delete(c.listener.mu.evictable, c.owner)
	}
}

func (c *fairConn) removeLocked() {
	if !c.removed {
		c.removed = true
		c.detachLocked()
		<-c.listener.open
	}
}

// fairConnOf returns the fairConn that c is, or that lies below its TLS.
func fairConnOf(c net.Conn) *fairConn {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	return c.(*fairConn)
}

// trackRequests tells srv's fairListener whose requests its connections serve, and when they end.
func trackRequests(srv *http.Server) {
	outer := srv.ConnContext
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if outer != nil {
			ctx = outer(ctx, c)
		}
		return fair.OnClaim(ctx, fairConnOf(c).claim)
	}
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateIdle {
			fairConnOf(c).unprotect()
		}
	}
}
