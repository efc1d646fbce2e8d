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

	"objstore/internal/base/fair"
	"objstore/internal/base/newcomers"
	"objstore/internal/base/retry"
)

// newConnGrace is how long a new connection is safe from eviction, so that a burst of healthy
// clients waits in the kernel's backlog instead.
const newConnGrace = time.Second

const (
	// protectedFactor lets one caller keep thousands of slow downloads open. Such a high factor
	// leaves little to the third greedy caller, but modest ones need no share.
	protectedFactor = 7
	// A caller is modest while its requests number less than one such part of the port's limit.
	modestParts = 128
)

// fairListener limits a port's connections. If it merely stopped accepting, one client's idle or
// stalled connections would lock everyone out. So a full listener evicts a connection.
//
// A connection belongs to the user of its last verified request, and before that to its address.
// It is protected during such a request, within the user's share, and while the kernel sends the end
// of the response. Otherwise it is evictable: idle, sending headers, or unverified. The owner with
// the most evictable connections loses its oldest.
//
// A request beyond its user's share should be refused at once, or it might be evicted half-way. But
// enough stalled users use up all shares. So a modest user's request may also run unprotected.
//
// The limit stands for memory, so a connection takes further places while its request has a long head.
//
// Invariant: a quarter of a full listener's places are evictable.
type fairListener struct {
	net.Listener
	log       *slog.Logger
	warn      rate.Sometimes
	limit     int           // places
	freed     chan struct{} // see wakeWaiterLocked
	protected *fair.Pool
	tailTime  time.Duration
	closed    context.Context
	cancel    context.CancelFunc
	mu        struct {
		sync.Mutex
		taken  int                   // the places of all connections
		owners map[string]*connOwner // by name; each has a connection
	}
}

// connOwner holds the connections of a user or an address. They are in one list, so that a request
// moves its connection without allocating.
type connOwner struct {
	name      string
	conns     list.List // the evictable ones, oldest first; divider; the protected ones
	divider   *list.Element
	evictable int // places
	requests  int // connections with a claim that has succeeded
}

func newFairListener(inner net.Listener, connections int, log *slog.Logger) *fairListener {
	l := &fairListener{Listener: inner, log: log, warn: rate.Sometimes{Interval: failureEvery},
		limit: connections, freed: make(chan struct{}, 1), tailTime: tailTime,
		protected: fair.NewWithFactor(int64(connections*3/4), protectedFactor)}
	l.closed, l.cancel = context.WithCancel(context.Background())
	l.mu.owners = map[string]*connOwner{}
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
	c := &fairConn{Conn: socket, listener: l, places: 1}
	address := newcomers.Origin(socket.RemoteAddr()).String()
	if !l.takePlace(nil, func() {
		c.accepted = time.Now()
		c.attachLocked(address)
	}) {
		abort(socket)
		return nil, net.ErrClosed
	}
	return c, nil
}

// takePlace waits for a place for c, which is nil for a new connection. It reports false once the
// listener or c is closed.
//
// It evicts, takes the place and calls assignLocked in one step. A place that was taken but had no
// owner yet would make a greedy client look small, and another client would be evicted.
func (l *fairListener) takePlace(c *fairConn, assignLocked func()) bool {
	wantedLocked := func() bool { return c == nil || c.element != nil }
	for {
		var victim *fairConn
		var wait time.Duration
		l.mu.Lock()
		if wantedLocked() && l.mu.taken == l.limit {
			victim, wait = l.removeVictimLocked()
		}
		taken := wantedLocked() && wait == 0
		if taken {
			l.mu.taken++
			assignLocked()
		}
		l.wakeWaiterLocked()
		l.mu.Unlock()
		if victim != nil {
			abort(victim.Conn)
			l.warn.Do(func() {
				l.log.Warn("too many connections; closing idle and stalled ones of the client that has the most",
					"listener", l.Addr().String(), "limit", l.limit,
					"client", fair.User(victim.owner.name), "remote", victim.RemoteAddr().String())
			})
		}
		if wait == 0 {
			return taken
		}
		select {
		case <-l.freed:
		case <-time.After(wait):
		case <-l.closed.Done():
			return false
		}
	}
}

// wakeWaiterLocked wakes one caller of takePlace if a place is free. That one wakes the next.
func (l *fairListener) wakeWaiterLocked() {
	if l.mu.taken < l.limit {
		retry.Signal(l.freed)
	}
}

// removeVictimLocked frees the places of the connection to evict, or says when to try again.
func (l *fairListener) removeVictimLocked() (victim *fairConn, wait time.Duration) {
	victim = l.nextVictimLocked()
	for victim != nil && victim.protectTailLocked() {
		victim = l.nextVictimLocked()
	}
	if victim == nil {
		return nil, newConnGrace
	}
	if wait = newConnGrace - time.Since(victim.accepted); wait > 0 {
		return nil, wait
	}
	victim.removeLocked()
	return victim, 0
}

func (l *fairListener) nextVictimLocked() (victim *fairConn) {
	most := 0
	for _, o := range l.mu.owners {
		if o.evictable > most {
			victim, most = o.conns.Front().Value.(*fairConn), o.evictable
		}
	}
	return victim
}

// abort closes a socket without lingering.
func abort(socket net.Conn) {
	if lingering, ok := socket.(lingerConn); ok {
		socket = lingering.Conn
	}
	_ = socket.Close() // there is nobody to tell
}

// fairConn is a connection of a fairListener.
type fairConn struct {
	net.Conn
	listener *fairListener
	accepted time.Time

	// Guarded by listener.mu.
	owner      *connOwner
	element    *list.Element // in owner.conns; nil once removed
	places     int
	claimed    bool        // counted in owner.requests
	protection fair.Lease  // empty while evictable
	mayTail    bool        // protectTailLocked has not been tried since the last verified request
	tail       *time.Timer // ends the protection that it gave
}

// SyscallConn exposes the socket, which the S3 edge needs to probe RDMA clients.
func (c *fairConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, syscall.ENOTSOCK
}

func (c *fairConn) Close() error {
	c.endRequest() // closing may linger
	err := c.Conn.Close()
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	c.removeLocked()
	c.listener.wakeWaiterLocked()
	return err
}

// grow waits for one more place, which the connection keeps until its request ends. It returns
// without one if the connection or the listener is closed.
func (c *fairConn) grow() {
	c.listener.takePlace(c, func() {
		c.unprotectLocked()
		c.places++
		c.owner.evictable++
	})
}

// claim gives the connection to the user of its current request, and reports whether that may run.
func (c *fairConn) claim(user string) bool {
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.element == nil || c.claimed {
		return c.claimed
	}
	c.unprotectLocked()
	if c.owner.name != user {
		c.detachLocked()
		c.attachLocked(user)
	}
	modest := c.owner.requests < max(l.limit/modestParts, 2)
	if c.claimed = c.protectLocked() || modest; c.claimed {
		c.owner.requests++
	}
	c.mayTail = c.claimed
	return c.claimed
}

// protectLocked protects an evictable connection, if its owner's share allows.
func (c *fairConn) protectLocked() (ok bool) {
	if c.protection, ok = c.listener.protected.TryAcquire(c.owner.name, int64(c.places)); ok {
		c.owner.evictable -= c.places
		c.owner.conns.MoveToBack(c.element)
	}
	return ok
}

// protectTailLocked protects an evictable connection for tailTime if the kernel has yet to send the
// end of its last response. The connection looks idle, but its slow client is still downloading.
func (c *fairConn) protectTailLocked() bool {
	socket, isTCP := c.Conn.(lingerConn)
	if !c.mayTail || c.claimed || !isTCP {
		return false
	}
	c.mayTail = false
	if socket.Unsent() == 0 || !c.protectLocked() {
		return false
	}
	c.tail = time.AfterFunc(c.listener.tailTime, func() {
		c.listener.mu.Lock()
		defer c.listener.mu.Unlock()
		if c.element != nil && !c.claimed {
			c.unprotectLocked()
		}
	})
	return true
}

// endRequest makes the connection its owner's newest evictable one, with a single place. One whose
// tail is protected stays so.
func (c *fairConn) endRequest() {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	if c.element != nil && c.tail == nil {
		c.unprotectLocked()
		c.shrinkLocked(1)
		c.listener.wakeWaiterLocked()
	}
}

func (c *fairConn) shrinkLocked(places int) {
	for ; c.places > places; c.places-- {
		c.owner.evictable--
		c.listener.mu.taken--
	}
}

func (c *fairConn) unprotectLocked() {
	if c.claimed {
		c.claimed = false
		c.owner.requests--
	}
	if c.tail != nil {
		c.tail.Stop()
		c.tail = nil
	}
	if c.protection.Size() > 0 {
		c.protection.Release()
		c.owner.evictable += c.places
	}
	c.owner.conns.MoveBefore(c.element, c.owner.divider)
}

func (c *fairConn) attachLocked(name string) {
	o := c.listener.mu.owners[name]
	if o == nil {
		o = &connOwner{name: name}
		o.divider = o.conns.PushBack(nil)
		c.listener.mu.owners[name] = o
	}
	c.owner, c.element = o, o.conns.InsertBefore(c, o.divider)
	o.evictable += c.places
}

// detachLocked takes an evictable connection from its owner.
func (c *fairConn) detachLocked() {
	c.owner.evictable -= c.places
	c.owner.conns.Remove(c.element)
	c.element = nil
	if c.owner.conns.Len() == 1 {
		delete(c.listener.mu.owners, c.owner.name)
	}
}

func (c *fairConn) removeLocked() {
	if c.element != nil {
		c.unprotectLocked()
		c.shrinkLocked(0)
		c.detachLocked()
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
			fairConnOf(c).endRequest()
		}
	}
}
