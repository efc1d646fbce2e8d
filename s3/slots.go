package s3

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/base/newcomers"
	"objstore/internal/edge/forwarded"
	"objstore/s3/apierr"
)

const (
	anonymousCaller = "(anonymous)" // no user can have this name

	// shortBody is how many bytes any connection may send before its signature is verified. It is
	// enough for the usual STS request, and for the fields of the usual form.
	shortBody = 8 << 10

	queueWait     = 10 * time.Second // for a slot, and for memory
	queuedPerSlot = 8                // the length of the queue for slots

	// movingQueueWait replaces queueWait for a new request if others have left the queue for a slot
	// meanwhile. With the engine's 30 s, it stays below the usual client timeout of 60 s.
	movingQueueWait = 25 * time.Second

	// refusalPause delays the 503 for a request that could not queue. Clients that retry at once would
	// otherwise take the node's CPU from everyone else, including the command that disables them.
	refusalPause = 250 * time.Millisecond
)

// requestSlot is a request's right to work.
//
// Slots bound the work that a node does at once. If a request kept its slot while it waited for its
// client, a few hundred slow downloads would close an idle node. So it pauses: it gives the slot
// back, and is then bounded by the port's connections and by the memory that it has declared (see
// hold). It resumes in its caller's queue, in order of arrival, so that neither new nor resuming
// requests starve.
//
// Invariant: a request resumes only while it holds nothing that the holder of a slot waits for. An
// upload holds the engine's buffers between its reads, so once paused, it ends without a slot.
//
// The zero value is a request that has not been admitted. Pausing and resuming it does nothing.
type requestSlot struct {
	q  *request
	mu struct {
		sync.Mutex // a timer pauses uploads
		lease      fair.Lease
		paused     bool
	}
}

// set replaces the slot that is held. The zero Lease ends the request's claim to one.
func (s *requestSlot) set(lease fair.Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.lease.Release()
	s.mu.lease, s.mu.paused = lease, false
}

func (s *requestSlot) release() { s.set(fair.Lease{}) }

// pause gives the slot back, if it is held.
func (s *requestSlot) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.paused = s.mu.paused || s.mu.lease.Size() > 0
	s.mu.lease.Release()
}

// resume takes a slot again after pause. A request that has begun must not fail for want of one, so
// it goes on without one when its time in the queue is up.
func (s *requestSlot) resume() {
	s.mu.Lock()
	paused := s.mu.paused
	s.mu.Unlock()
	if !paused {
		return
	}
	lease, ok := s.q.h.slots.TryAcquire(s.q.share, 1)
	if !ok {
		defer s.q.usage.slotWait.addSince(time.Now())
		ctx, cancel := s.q.queueContext(queueWait)
		defer cancel()
		var err error
		if lease, err = s.q.h.slots.Acquire(ctx, s.q.share, 1); err != nil {
			return
		}
	}
	s.set(lease)
}

// takeSlot admits a request whose caller has just been verified, or is anonymous. Before that, a
// request must take nothing from a user's share: anybody can name the user's access key.
func (q *request) takeSlot() error {
	q.nameCaller()
	q.w.slot.q = q
	connected := fair.ClaimConnection(q.r.Context(), q.share)
	lease, ok := q.h.slots.TryAcquire(q.share, 1)
	if !ok {
		var err error
		if lease, err = q.awaitSlot(); err != nil {
			return err
		}
		// The requests ahead of this one may have left their connections.
		connected = fair.ClaimConnection(q.r.Context(), q.share)
	}
	if !connected {
		lease.Release()
		defer q.usage.slotWait.addSince(time.Now())
		q.delayRefusal()
		return fmt.Errorf("user %q has its share of the port's connections: %w", q.caller.Caller, q.tooManyRequests())
	}
	q.w.slot.set(lease)
	return nil
}

// nameCaller decides whose shares the request takes. All keys and sessions of a user are one
// caller. Anonymous requests are one user, divided by address. If each address were a user,
// anybody with many addresses could take everything from the real users.
func (q *request) nameCaller() {
	q.caller.Caller = cmp.Or(q.callerName(), anonymousCaller)
	q.share = q.caller.Caller
	switch {
	case q.caller.Caller == anonymousCaller:
		q.caller.Host = q.origin()
		q.share = fair.Of(&q.caller)
	case q.hasRDMAToken(): // only the engine divides a user's share among RDMA hosts
		q.caller.Host, _, _ = net.SplitHostPort(forwarded.Of(q.r).Remote) // without one, only the user's share applies
	}
}

// origin is the client's IPv4 address or IPv6 network. Clients without an address count as one.
func (q *request) origin() string {
	return newcomers.Origin(&net.TCPAddr{IP: forwarded.Of(q.r).Addr.AsSlice()}).String()
}

// awaitSlot queues for a slot. A request whose body had to be read first takes several places.
func (q *request) awaitSlot() (fair.Lease, error) {
	defer q.usage.slotWait.addSince(time.Now())
	if place, ok := q.h.slotQueue.TryAcquire(q.share, 1+q.bytesRead()/shortBody); ok {
		defer place.Release()
		ctx, cancel := q.queueContext(movingQueueWait)
		defer cancel()
		before := q.h.dequeued.Load()
		defer time.AfterFunc(queueWait, func() {
			if q.h.dequeued.Load() == before {
				cancel()
			}
		}).Stop()
		if lease, err := q.h.slots.Acquire(ctx, q.share, 1); err == nil {
			q.h.dequeued.Add(1)
			return lease, nil
		}
	} else {
		defer q.delayRefusal()
	}
	busiest, held := q.h.slots.Busiest()
	return fair.Lease{}, fmt.Errorf("user %q holds %d of the %d request slots (OBJ_MAX_REQUESTS): %w",
		busiest, held, q.h.cfg.MaxRequests, q.tooManyRequests())
}

// queueContext bounds a wait for a slot or for memory.
func (q *request) queueContext(wait time.Duration) (context.Context, context.CancelFunc) {
	if q.asksForRDMA() {
		wait = min(wait, q.rdmaTimeLeft()-rdmaStartTime)
	}
	return context.WithTimeout(q.ctx(), wait)
}

// delayRefusal waits for refusalPause. But RDMA clients have deadlines, and a body that has been
// read holds memory.
func (q *request) delayRefusal() {
	if !q.asksForRDMA() && q.bytesRead() <= shortBody {
		select {
		case <-time.After(refusalPause):
		case <-q.ctx().Done():
		}
	}
}

// bytesRead is how much of its body the request has read.
func (q *request) bytesRead() int64 {
	if q.body != nil {
		return q.body.n
	}
	return int64(len(q.hashed))
}

// unverifiedBody is a body that must be read to verify its request. Its sender is unknown, so it
// has no share, and refusing newcomers would let stalled senders lock everyone out. Instead, a body
// that outgrows shortBody joins Handler.unverified, which makes room by evicting an older one.
type unverifiedBody struct {
	q      *request
	wire   *bodyReader
	listed bool
	mu     struct {
		sync.Mutex
		done bool  // written only by the request's goroutine
		err  error // why it was interrupted
	}
}

// readUnverified calls read, which reads as much of wire as verifying the request takes. It limits
// the time and the memory of that. Afterwards, the reader continues without these limits.
func (q *request) readUnverified(wire *bodyReader, what string, read func(io.Reader) error) error {
	b := &unverifiedBody{q: q, wire: wire}
	timeout := time.AfterFunc(strangerTime, func() {
		b.interrupt(apierr.Errorf(apierr.RequestTimeout, "%s must arrive within %v.", what, strangerTime))
	})
	defer timeout.Stop()
	defer q.h.unverified.Remove(b)
	err := read(b)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.done = true
	return cmp.Or(b.mu.err, err)
}

func (b *unverifiedBody) Read(p []byte) (int, error) {
	switch {
	case b.mu.done || b.listed:
	case b.wire.n < shortBody:
		p = p[:min(int64(len(p)), shortBody-b.wire.n)]
	default:
		b.listed = true
		b.q.h.unverified.Add(b)
	}
	return b.wire.Read(p)
}

func (b *unverifiedBody) interrupt(why error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.mu.done {
		b.mu.err = why
		b.wire.Interrupt()
	}
}

// Close implements newcomers.Conn.
func (b *unverifiedBody) Close() error {
	b.interrupt(apierr.Errorf(apierr.SlowDown,
		"Too many callers without verified credentials are sending a request. Retry."))
	return nil
}

// RemoteAddr implements newcomers.Conn.
func (b *unverifiedBody) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: forwarded.Of(b.q.r).Addr.AsSlice()} // senders without an address count as one
}
