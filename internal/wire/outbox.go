package wire

import (
	"crypto/tls"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	copyLimit      = 16 << 10 // payloads up to this are copied behind their header; larger ones are referenced
	keepBuffer     = 64 << 10 // largest queue buffer that is kept between writes, bytes
	writeTimeout   = 10 * time.Second
	deadlineSlack  = time.Second // a deadline this fresh is not set again: setting one costs a timer change
	maxQueuedCount = 16 << 10    // frames
)

// outbox is the sending side of a connection: callers append frames, one goroutine (run) takes everything that is
// there and writes it at once. Under load one system call and one TLS record carry many frames.
type outbox struct {
	limit int // bytes queued at most, but always one frame
	wake  chan struct{}
	// yields is set for fetches. The scheduler runs a woken writer next, so it would find only one frame unless it
	// lets other ready senders go first. Raft and metadata calls do not accept that delay.
	yields atomic.Bool
	mu     struct {
		sync.Mutex
		q      queue
		room   *sync.Cond
		closed error
	}
}

// queue is a run of frames: buf with the bytes of ext inserted at their positions.
type queue struct {
	buf    []byte
	ext    []external
	bytes  int
	frames int
}

type external struct {
	pos    int // in buf
	b      []byte
	pooled *reqBuf // holds b, and is freed after the write; may be nil
}

func newOutbox(limit int) *outbox {
	o := &outbox{limit: limit, wake: make(chan struct{}, 1)}
	o.mu.room = sync.NewCond(&o.mu.Mutex)
	return o
}

func (o *outbox) fullLocked(n int) bool {
	q := &o.mu.q
	return q.frames > 0 && (q.bytes+headerSize+n > o.limit || q.frames >= maxQueuedCount)
}

// put queues a frame. owned says that payload was handed over; otherwise it is copied before put returns. With wait
// it blocks while the queue is full (the connection's write deadline bounds that), without it answers Busy.
func (o *outbox) put(h header, payload []byte, owned, wait bool) error {
	h.length = uint32(len(payload))
	if !owned && len(payload) > copyLimit {
		payload, owned = append([]byte(nil), payload...), true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.admitLocked(len(payload), wait); err != nil {
		return err
	}
	q := &o.mu.q
	var b [headerSize]byte
	h.put(b[:])
	q.buf = append(q.buf, b[:]...)
	if len(payload) <= copyLimit {
		q.buf = append(q.buf, payload...)
	} else {
		q.ext = append(q.ext, external{pos: len(q.buf), b: payload})
	}
	return nil
}

// putPooled queues a frame whose payload follows headerSize free bytes in frame, which is handed over. It waits
// for room, and drops the frame if the connection is gone.
func (o *outbox) putPooled(h header, frame *reqBuf) {
	h.length = uint32(len(frame.b) - headerSize)
	h.put(frame.b)
	o.yields.Store(true)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.admitLocked(int(h.length), true) == nil {
		q := &o.mu.q
		q.ext = append(q.ext, external{len(q.buf), frame.b, frame})
	}
}

// admitLocked counts a frame with a payload of n bytes, which the caller appends before it unlocks.
func (o *outbox) admitLocked(n int, wait bool) error {
	for o.mu.closed == nil && o.fullLocked(n) {
		if !wait {
			return oerr.Errorf("wire.send", oerr.Busy, "%d bytes are queued, at most %d may be", o.limit, o.limit)
		}
		o.mu.room.Wait()
	}
	if o.mu.closed != nil {
		return o.mu.closed
	}
	o.mu.q.bytes += headerSize + n
	if o.mu.q.frames++; o.mu.q.frames == 1 {
		retry.Signal(o.wake)
	}
	return nil
}

// close ends run and refuses further frames with err.
func (o *outbox) close(err error) {
	o.mu.Lock()
	if o.mu.closed == nil {
		o.mu.closed = err
		o.mu.q = queue{}
	}
	o.mu.room.Broadcast()
	o.mu.Unlock()
	retry.Signal(o.wake)
}

// take swaps the filled queue for the empty one and waits while there is nothing.
func (o *outbox) take(empty queue) (queue, error) {
	for {
		o.mu.Lock()
		if err := o.mu.closed; err != nil {
			o.mu.Unlock()
			return queue{}, err
		}
		if o.mu.q.frames > 0 {
			q := o.mu.q
			o.mu.q = empty
			o.mu.room.Broadcast()
			o.mu.Unlock()
			return q, nil
		}
		o.mu.Unlock()
		<-o.wake
		if o.yields.Load() {
			runtime.Gosched()
		}
	}
}

// run writes until the outbox is closed or a write fails; sent is told of each batch. lead goes before everything.
func (o *outbox) run(c net.Conn, lead string, sent func()) error {
	w := newConnWriter(c)
	empty := queue{}
	for {
		q, err := o.take(empty)
		if err != nil {
			return err
		}
		if lead != "" {
			q.buf = append([]byte(lead), q.buf...)
			for i := range q.ext {
				q.ext[i].pos += len(lead)
			}
			lead = ""
		}
		if err := w.write(q); err != nil {
			return err
		}
		sent()
		empty = queue{}
		if cap(q.buf) <= keepBuffer {
			empty.buf = q.buf[:0]
		}
		for _, e := range q.ext {
			e.pooled.free()
		}
		clear(q.ext)
		empty.ext = q.ext[:0]
	}
}

// connWriter writes queues to a connection, each under a write deadline.
type connWriter struct {
	c       net.Conn
	batch   *BatchConn // nil when c is not TLS over a BatchConn
	renewed time.Time
}

func newConnWriter(c net.Conn) *connWriter {
	w := &connWriter{c: c}
	if t, ok := c.(*tls.Conn); ok {
		w.batch, _ = t.NetConn().(*BatchConn)
	}
	return w
}

func (w *connWriter) write(q queue) error {
	if now := time.Now(); now.Sub(w.renewed) > deadlineSlack {
		if err := w.c.SetWriteDeadline(now.Add(writeTimeout)); err != nil {
			return err
		}
		w.renewed = now
	}
	if len(q.ext) == 0 && len(q.buf) <= copyLimit { // one TLS record
		_, err := w.c.Write(q.buf)
		return err
	}
	if w.batch != nil {
		w.batch.Begin()
	}
	err := w.writeAll(q)
	if w.batch != nil {
		if ferr := w.batch.Flush(); err == nil {
			err = ferr
		}
	}
	return err
}

func (w *connWriter) writeAll(q queue) error {
	pos := 0
	for _, e := range q.ext {
		if _, err := w.c.Write(q.buf[pos:e.pos]); err != nil {
			return err
		}
		if _, err := w.c.Write(e.b); err != nil {
			return err
		}
		pos = e.pos
	}
	if pos == len(q.buf) {
		return nil
	}
	_, err := w.c.Write(q.buf[pos:])
	return err
}
