package wire

import (
	"net"
	"sync"
)

// batchLimit is how many bytes a batch gathers before it goes out anyway.
const batchLimit = 256 << 10

// batchBuffer has room for a batch and the TLS record that completes it.
type batchBuffer [batchLimit + 24<<10]byte

// batchBuffers are shared, so that an idle connection holds none and a busy one finds its own in the CPU's cache.
var batchBuffers = sync.Pool{New: func() any { return new(batchBuffer) }}

// BatchConn lies between crypto/tls and the socket. crypto/tls writes each 16 KiB record with a system call of its own;
// between Begin and Flush the records are gathered, so that a megabyte takes 4 calls instead of 64 and a header does
// not travel in a packet of its own. Outside of a batch writes pass straight through (handshakes, alerts).
type BatchConn struct {
	net.Conn
	mu struct {
		sync.Mutex
		mem *batchBuffer // nil outside of a batch
		buf []byte
	}
}

// Begin starts gathering.
func (c *BatchConn) Begin() {
	c.mu.Lock()
	if c.mu.mem == nil {
		c.mu.mem = batchBuffers.Get().(*batchBuffer)
		c.mu.buf = c.mu.mem[:0]
	}
	c.mu.Unlock()
}

// Write implements net.Conn.
func (c *BatchConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.mem == nil {
		return c.Conn.Write(p)
	}
	c.mu.buf = append(c.mu.buf, p...)
	if len(c.mu.buf) < batchLimit {
		return len(p), nil
	}
	if err := c.flushLocked(); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes what was gathered and ends the batch.
func (c *BatchConn) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.mem == nil {
		return nil
	}
	err := c.flushLocked()
	batchBuffers.Put(c.mu.mem)
	c.mu.mem, c.mu.buf = nil, nil
	return err
}

// flushLocked writes under the lock: the order of TLS records is the order of their numbers, and the only other
// writers are alerts of the same connection.
func (c *BatchConn) flushLocked() error {
	if len(c.mu.buf) == 0 {
		return nil
	}
	_, err := c.Conn.Write(c.mu.buf)
	c.mu.buf = c.mu.buf[:0]
	return err
}

// TCP returns the socket below, nil when it is not one.
func (c *BatchConn) TCP() *net.TCPConn {
	inner := c.Conn
	if f, ok := inner.(*firstByte); ok {
		inner = f.Conn
	}
	if p, ok := inner.(*Conn); ok {
		return p.TCPConn
	}
	t, _ := inner.(*net.TCPConn)
	return t
}
