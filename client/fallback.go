package client

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/oerr"
)

const (
	rememberFor        = time.Minute // after this, a feature that the server lacked is tried again
	reasonAddress      = "address"
	reasonSelfTest     = "self_test"
	reasonNoAnswer     = "no_answer"
	reasonMTU          = "mtu"
	reasonConnection   = "connection"
	reasonClientPort   = "client_port"   // not from a node: this host's port is down or unusable
	reasonNotDelivered = "not_delivered" // not from a node: a read's bytes did not arrive
)

// serverLimits records what the server has recently shown that it lacks.
type serverLimits struct {
	noWrites       atomic.Bool  // its last answer to a read lacked rdma.HeaderWrites
	noProbes       expiringFlag // it gave errNoProbes
	noWriteHeaders expiringFlag // a write's signature was valid only without the ID's headers
	noWriteEcho    atomic.Bool  // its last success for a write with an ID did not echo that
}

// expiringFlag is true for rememberFor after each set.
type expiringFlag struct{ since atomic.Pointer[time.Time] }

func (f *expiringFlag) set() { f.since.Store(new(time.Now())) }

func (f *expiringFlag) isSet() bool {
	since := f.since.Load()
	return since != nil && time.Since(*since) < rememberFor
}

// overRDMA transfers the first n bytes of b, and retries while the server is overloaded. The caller falls back to HTTP if
// the outcome is a decline. It has no reason if the node was not asked.
func (c *Client) overRDMA(ctx context.Context, q call, b *Buffer, n int) (out outcome, err error) {
	if c.cfg.HTTPOnly || n == 0 || len(b.region.keys) == 0 {
		return outcome{declined: true}, nil
	}
	if b.region.c.nodes != c.nodes {
		return outcome{}, oerr.Errorf("client.request", oerr.InvalidArgument, "the buffer belongs to another client; Register its Bytes with this one")
	}
	if q.declined != nil {
		return outcome{declined: true, reason: q.declined.reason}, nil
	}
	if q.inBody() {
		return outcome{declined: true}, nil
	}
	l, err := b.lease(ctx, q.link.rail, n)
	if err != nil {
		return outcome{}, err
	}
	defer l.release()
	stopped := c.retryOrLeave(ctx, q.route, func() *Error {
		out, err = c.overBestTransport(ctx, q, l)
		if slowDown := cmp.Or(out.slowDown, slowDownIn(err)); worthRetrying(slowDown) {
			return slowDown
		}
		return nil
	})
	switch err = cmp.Or(stopped, err); {
	case err != nil:
	case out.result.RDMA && out.result.Bytes > 0:
		c.nodes.linkWorked(q.link, out.result.Bytes)
	case q.otherRails && out.declinedForRail():
		out.discardBody()
		return outcome{}, &railDecline{reason: out.reason, cause: out.unregistered}
	}
	return out, err
}

// worthRetrying reports whether a SlowDown is likely to pass. Other clients keep their connections for minutes, and a body
// that was too slow for the timeout will be so again.
func worthRetrying(slowDown *Error) bool {
	return slowDown != nil && slowDown.Reason != "limit" && slowDown.Reason != "late"
}

// withToken sends a request with a token for the lease. known says that the server answered, which it does only when none of its
// work requests is posted any more.
func (c *Client) withToken(ctx context.Context, q call, l *lease, token tokenFunc) (out outcome, known bool, err error) {
	return c.sendLeased(ctx, q.requireClosingRead().with(timeoutHeader, wholeSeconds(c.cfg.Timeout)), l, token)
}
