package wire

import (
	"context"
	"fmt"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// fetchReadBuffer is small, so that most of a reply bypasses it.
const fetchReadBuffer = 512

// Fetch is a call that only reads, and whose reply is bulk data.
//
// Fetches have their own connection to each peer, so their replies never delay Raft or a metadata
// call. Both sides keep the replies in pooled memory. A fetch whose connection breaks is sent once more.
//
// The protocol cannot cancel a call, so a handler keeps running after its caller has given up. Done
// tells when it has ended. A caller that counts fetches until Done, and keeps their number well below
// DefaultMaxConcurrent, is therefore not answered Busy.
type Fetch interface {
	// Receive is given the reply on the caller's goroutine, and must not keep it.
	Receive(reply []byte) error
	// Done is called exactly once, possibly after Client.Fetch has returned. It must not block.
	Done()
}

// Fetch sends req to another node and passes the reply to f. Deadlines and errors are as for Call.
func (c *Client) Fetch(ctx context.Context, node ident.Node, m Method, req []byte, f Fetch) error {
	c.calls.Add(1)
	running, err := c.fetch(ctx, node, m, req, f)
	if !running {
		f.Done()
	}
	return err
}

// fetch also reports whether it left the call running, in which case awaitAbandoned calls Done.
func (c *Client) fetch(ctx context.Context, node ident.Node, m Method, req []byte, f Fetch) (running bool, err error) {
	deadline, err := c.check(ctx, m, req)
	if err != nil {
		return false, err
	}
	peer, err := c.peer(node)
	if err != nil {
		return false, err
	}
	for retried := false; ; retried = true {
		k, err := peer.fetches.start(ctx, deadline, m, req)
		if err == nil {
			select {
			case <-k.p.done:
			case <-ctx.Done():
				go k.awaitAbandoned(deadline, f)
				return true, peer.fetches.gaveUp(ctx)
			}
			reply := k.p.pooled
			err = k.p.err
			k.p.pooled, k.p.err = nil, nil
			c.results.Put(k.p)
			if err == nil {
				err = f.Receive(reply.b)
				reply.free()
				return false, err
			}
		}
		if retried || k.s == nil || !k.s.failed() {
			return false, err
		}
	}
}

// awaitAbandoned waits for the answer to a fetch whose caller has left, or for the connection's end.
// A running peer answers by the deadline, so only silence after that counts as a stall.
func (k started) awaitAbandoned(deadline time.Time, f Fetch) {
	defer f.Done()
	timer := time.NewTimer(time.Until(deadline) + stallLimit)
	defer timer.Stop()
	for {
		k.s.mu.Lock()
		seen := k.s.mu.read
		k.s.mu.Unlock()
		select {
		case <-k.p.done:
			k.p.pooled.free()
			return
		case <-timer.C:
			k.s.judge(seen, k.at)
			timer.Reset(stallLimit)
		}
	}
}

// gaveUp returns the error of a call whose context ended before its answer.
func (l *link) gaveUp(ctx context.Context) error {
	l.c.cfg.Paths.Recheck(l.node)
	err := ctx.Err()
	return oerr.E("wire.call", oerr.KindOf(err), fmt.Errorf("node %d: %w", l.node, err))
}

// ReplyBuffer returns n bytes with undefined contents for the reply of the Handler that was given ctx.
// If the handler returns exactly this slice, it is sent without a copy. Its memory is reused after that.
func ReplyBuffer(ctx context.Context, n int) []byte {
	c, ok := ctx.(*callContext)
	if !ok || c.reply != nil {
		return make([]byte, n)
	}
	c.reply = c.pools.get(headerSize + n)
	return c.reply.b[headerSize:]
}

// isReplyBuffer reports whether b is what ReplyBuffer returned.
func (c *callContext) isReplyBuffer(b []byte) bool {
	return c.reply != nil && len(b) > 0 && headerSize+len(b) == len(c.reply.b) && &b[0] == &c.reply.b[headerSize]
}
