package s3

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"objstore/internal/fair"
	"objstore/internal/forwarded"
	"objstore/s3/apierr"
	"objstore/s3/rdma"
)

const (
	anonymousCaller = "(anonymous)" // no user can have this name

	// shortBody is how many bytes any connection may send before its signature is verified. It is
	// enough for the usual STS request, and for the fields of the usual form.
	shortBody = 8 << 10

	// refusalPause delays the 503 for a request without a slot. Clients that retry at once would
	// otherwise take the node's CPU from everyone else, including the command that disables them.
	refusalPause = 250 * time.Millisecond
)

// takeSlot admits a request whose caller has just been verified, or is anonymous. Before that, a
// request must take nothing from a user's share: anybody can name the user's access key.
func (q *request) takeSlot() error {
	name := cmp.Or(q.callerName(), anonymousCaller)
	q.caller.Caller = name
	if q.hasRDMAToken() {
		q.caller.Host, _, _ = net.SplitHostPort(forwarded.Of(q.r).Remote) // without one, only the user's share applies
	}
	fair.ClaimConnection(q.r.Context(), name)
	var ok bool
	if q.slot, ok = q.h.slots.TryAcquire(name, 1); ok {
		return nil
	}
	path, query := wirePath(q.r)
	busiest, held := q.h.slots.Busiest()
	err := q.tooManyRequests(path == rdma.ConnectPath, query)
	// RDMA clients have deadlines, and a body that has been read holds memory.
	if !q.rdma.declined && q.body == nil && q.hashed == nil {
		select {
		case <-time.After(refusalPause):
			if q.slot, ok = q.h.slots.TryAcquire(name, 1); ok { // it was only a burst
				return nil
			}
		case <-q.ctx().Done():
		}
	}
	return fmt.Errorf("user %q holds %d of the %d request slots (OBJ_MAX_REQUESTS): %w",
		busiest, held, q.h.cfg.MaxRequests, err)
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
