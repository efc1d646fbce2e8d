package pace

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/base/fair"
)

const (
	// smallLowWater is TCP_NOTSENT_LOWAT without an allowance. Linux checks it only when it starts
	// a packet buffer, so up to 64 KiB more can be unsent.
	smallLowWater = 32 << 10

	// Backlog buffers have room for a piece, the response's head, and the overhead of TLS.
	smallBufferBytes = smallPiece + 16<<10
	largeBufferBytes = gatherBytes + 24<<10

	bufioBytes = 4 << 10 // net/http writes this much of a long piece separately
)

var errOverflow = errors.New("the client requests more than it reads")

// The buffers are shared, so that an idle connection holds none.
var (
	smallBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, smallBufferBytes)) }}
	largeBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, largeBufferBytes)) }}
)

// Conn is a client's connection, below TLS.
//
// A write that times out breaks crypto/tls and net/http for good, so neither can stop waiting for a
// client and continue later. While a Writer uses the Conn, Write therefore takes all of its bytes,
// and keeps those that it has not sent in a backlog. The Writer bounds and drains the backlog. It
// also uses it to gather short writes, such as TLS records, into one system call.
//
// Invariant: bytes reach the socket in the order of their Writes. Without a Writer the backlog is
// empty, and Write blocks as usual.
type Conn struct {
	*net.TCPConn
	socket syscall.RawConn
	budget *fair.Pool
	paced  atomic.Bool // a Writer uses the connection; written under mu

	// These are made once, because each would be an allocation per system call.
	tryOnce func(fd uintptr)
	tryAll  func(fd uintptr) bool

	// A Writer waits without the lock, so that crypto/tls can always add its closing alert.
	mu struct {
		sync.Mutex
		mode
		progress
		backlog  []byte  // the unsent end of buffer, or a longer copy
		buffer   *[]byte // nil while the backlog is empty
		next     []byte  // during a Write, its unsent bytes, which follow the backlog
		lowWater int     // of the socket
		draining bool    // the kernel may hold more than lowWater allows
		sent     int64   // bytes that the kernel has taken
		err      error   // of the socket
	}
}

// mode is how Write treats its bytes.
type mode struct {
	direct   bool          // long writes go to the socket without a copy
	patience time.Duration // how long such a write may block
	allowed  int           // the low-water mark that an allowance pays for, or 0
}

// progress is what a Writer learns from its Conn.
type progress struct {
	pending bool          // the backlog is not empty
	refused bool          // the socket has refused some of it
	blocked time.Duration // since the last report
}

// NewConn wraps an accepted socket. Its Writers take allowances, in bytes, from budget.
func NewConn(tcp *net.TCPConn, budget *fair.Pool) (*Conn, error) {
	socket, err := tcp.SyscallConn()
	if err != nil {
		return nil, err
	}
	c := &Conn{TCPConn: tcp, socket: socket, budget: budget}
	c.tryOnce = func(fd uintptr) { c.writevLocked(fd) }
	c.tryAll = c.writeAll
	c.setLowWaterLocked(smallLowWater)
	return c, nil
}

type connKey struct{}

// NewContext returns a context for the requests of c.
func NewContext(ctx context.Context, c *Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// ConnOf returns the Conn of NewContext, or nil.
func ConnOf(ctx context.Context) *Conn {
	c, _ := ctx.Value(connKey{}).(*Conn)
	return c
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.paced.Load() {
		return c.TCPConn.Write(p)
	}
	rest := p
	if c.mu.direct && len(p) > bufioBytes {
		c.mu.next = p
		c.sendLocked(c.mu.patience)
		rest, c.mu.next = c.mu.next, nil
	}
	// crypto/tls answers each key update of the client, and no Writer counts those bytes.
	if !c.mu.direct && c.mu.buffer != nil && len(c.mu.backlog) > 2*cap(*c.mu.buffer) {
		c.failLocked(errOverflow)
	}
	if c.mu.err != nil {
		return 0, c.mu.err
	}
	if len(rest) > 0 && c.mu.buffer == nil {
		pool := &smallBuffers
		if c.mu.allowed > 0 {
			pool = &largeBuffers
		}
		c.mu.buffer = pool.Get().(*[]byte)
		c.mu.backlog = *c.mu.buffer
	}
	c.mu.backlog = append(c.mu.backlog, rest...)
	return len(p), nil
}

// Unsent returns how many bytes the kernel has taken, but not yet sent.
func (c *Conn) Unsent() int { return c.queued(unix.SIOCOUTQNSD) }

// AwaitSent waits until the kernel has sent everything, or nothing for a whole period of the length
// idle. Only Close may follow.
func (c *Conn) AwaitSent(idle time.Duration) {
	unsent := c.Unsent()
	if c.paced.Load() || unsent == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setLowWaterLocked(1)
	c.mu.draining = true
	for before := unsent + 1; c.mu.draining && unsent < before; {
		c.sendLocked(idle)
		before, unsent = unsent, c.Unsent()
	}
}

// Close resets the connection if a response is incomplete, or not yet sent; see AwaitSent. After an
// orderly close, the kernel would keep the unsent bytes for minutes, and no limit would count them.
func (c *Conn) Close() error {
	if c.paced.Load() || c.Unsent() > 1 { // a FIN counts as one byte
		_ = c.SetLinger(0) // it fails only if the socket is closed already
	}
	return c.TCPConn.Close()
}

// pace makes Write use the backlog.
func (c *Conn) pace(m mode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paced.Store(true)
	c.mu.mode = m
}

// unpace undoes pace. It reports false if the backlog is not empty.
func (c *Conn) unpace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paced.Store(len(c.mu.backlog) > 0)
	return !c.paced.Load()
}

// abort closes the connection, and drops the backlog.
func (c *Conn) abort(cause error) {
	_ = c.Close() // the cause is reported instead
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.err = cause
	c.dropBacklogLocked()
}

// shrink ends the use of an allowance. The next complete flush proves that it is free.
func (c *Conn) shrink() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.allowed = 0
	if c.mu.lowWater > smallLowWater {
		c.setLowWaterLocked(smallLowWater)
		c.mu.draining = true
	}
}

// flush sends the backlog, and blocks for at most patience. It reports whether it is complete: the
// backlog is empty, and the kernel holds no more than the low-water mark allows.
func (c *Conn) flush(patience time.Duration) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendLocked(patience)
	return c.mu.err == nil && c.completeLocked(), c.mu.err
}

// report returns the progress, and restarts its clock.
func (c *Conn) report() progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.mu.progress
	p.pending, c.mu.blocked = len(c.mu.backlog) > 0, 0
	return p
}

// acknowledged returns a number that changes whenever the client has received more. A blocked
// writer cannot tell that: the kernel wakes it only when half of the low-water mark is sent.
func (c *Conn) acknowledged() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.sent - int64(c.queued(unix.SIOCOUTQ))
}

// queued returns the length of one of the socket's queues, or 0 if the socket is closed.
func (c *Conn) queued(ioctl uint) (bytes int) {
	_ = c.socket.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), ioctl) })
	return bytes
}

func (c *Conn) unsentLocked() int { return len(c.mu.backlog) + len(c.mu.next) }

func (c *Conn) completeLocked() bool { return c.unsentLocked() == 0 && !c.mu.draining }

// sendLocked makes a single system call if the socket takes everything. Only otherwise does it
// raise the low-water mark or set a deadline. It releases the lock while it waits.
func (c *Conn) sendLocked(patience time.Duration) {
	if c.mu.err == nil && c.unsentLocked() > 0 && (!c.mu.refused || patience <= 0) {
		c.failLocked(c.socket.Control(c.tryOnce))
	}
	if c.mu.err == nil && c.unsentLocked() > 0 && c.mu.allowed > c.mu.lowWater {
		c.setLowWaterLocked(c.mu.allowed)
		c.failLocked(c.socket.Control(c.tryOnce))
	}
	if c.mu.err == nil && !c.completeLocked() && patience > 0 {
		began := time.Now()
		c.failLocked(c.SetWriteDeadline(began.Add(patience)))
		c.mu.Unlock()
		err := c.socket.Write(c.tryAll)
		c.mu.Lock()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			c.failLocked(err)
		}
		c.mu.blocked += time.Since(began)
	}
	c.mu.refused = c.unsentLocked() > 0
	if len(c.mu.backlog) == 0 {
		c.dropBacklogLocked()
	}
}

// writeAll reports false if the caller must wait until the socket is writable.
func (c *Conn) writeAll(fd uintptr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.mu.err == nil && c.unsentLocked() > 0 {
		if !c.writevLocked(fd) {
			return false
		}
	}
	for c.mu.err == nil && c.mu.draining {
		// A poll that finds the socket full also makes the kernel signal when it no longer is.
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
		switch {
		case errors.Is(err, unix.EINTR):
		case err == nil && ready == 0:
			return false
		default:
			c.mu.draining = false
			c.failLocked(os.NewSyscallError("poll", err))
		}
	}
	return true
}

// writevLocked makes one system call. It reports false if the socket is full.
func (c *Conn) writevLocked(fd uintptr) bool {
	n, err := unix.Writev(int(fd), [][]byte{c.mu.backlog, c.mu.next})
	switch {
	case err == nil:
		first := min(n, len(c.mu.backlog))
		c.mu.backlog, c.mu.next = c.mu.backlog[first:], c.mu.next[n-first:]
		c.mu.sent += int64(n)
	case errors.Is(err, unix.EAGAIN):
		return false
	case !errors.Is(err, unix.EINTR):
		c.failLocked(os.NewSyscallError("writev", err))
	}
	return true
}

func (c *Conn) failLocked(err error) {
	if c.mu.err == nil {
		c.mu.err = err
	}
}

func (c *Conn) dropBacklogLocked() {
	switch {
	case c.mu.buffer == nil:
	case cap(*c.mu.buffer) == smallBufferBytes:
		smallBuffers.Put(c.mu.buffer)
	default:
		largeBuffers.Put(c.mu.buffer)
	}
	c.mu.buffer, c.mu.backlog = nil, nil
}

// setLowWaterLocked ignores errors. Multipath TCP lacks the option before Linux 6.9, and only its
// send buffer then bounds such a connection.
func (c *Conn) setLowWaterLocked(bytes int) {
	c.mu.lowWater = bytes
	_ = c.socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
}
