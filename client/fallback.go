package client

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/oerr"
	"objstore/s3/rdma"
)

const (
	rememberFor      = time.Minute // after this, a feature that the server lacked is tried again
	reasonSelfTest   = "self_test"
	reasonConnection = "connection"
)

// serverLimits records what the server has recently shown that it lacks.
type serverLimits struct {
	noDC            expiringFlag // it serves RC only
	noTimeoutHeader expiringFlag // it is an older version that declines rdma.HeaderTimeout
	noBatches       expiringFlag // it gave ErrNoBatches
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
	if c.cfg.HTTPOnly || n == 0 || b.region.mr.Load() == nil {
		return outcome{declined: true}, nil
	}
	if b.region.c.adapter != c.adapter {
		return outcome{}, oerr.Errorf("client.request", oerr.InvalidArgument, "the buffer belongs to another client; Register its Bytes with this one")
	}
	l, err := b.lease(ctx, n)
	if err != nil {
		return outcome{}, err
	}
	defer l.release()
	if l.mr == nil {
		return outcome{declined: true}, nil
	}
	stopped := c.retryOrLeave(ctx, q.route, func() *Error {
		out, err = c.overBestTransport(ctx, q, l)
		if l.mr == nil { // it could not be registered again
			return nil
		}
		if slowDown := cmp.Or(out.slowDown, slowDownIn(err)); worthRetrying(slowDown) {
			return slowDown
		}
		return nil
	})
	return out, cmp.Or(stopped, err)
}

// worthRetrying reports whether a SlowDown is likely to pass. Other clients keep their connections for minutes, and a body
// that was too slow for the timeout will be so again.
func worthRetrying(slowDown *Error) bool {
	return slowDown != nil && slowDown.Reason != "limit" && slowDown.Reason != "late"
}

func (c *Client) usesDC(n *node) bool { return c.adapter.dct != nil && !n.limits.noDC.isSet() }

// overBestTransport uses DC if both sides have it, and RC otherwise.
func (c *Client) overBestTransport(ctx context.Context, q call, l *lease) (outcome, error) {
	if !c.usesDC(q.node) {
		return c.overConnection(ctx, q, l)
	}
	out, err := c.overDC(ctx, q, l)
	if c.cfg.Transport == TransportDC || out.reason != reasonSelfTest && out.reason != rdma.ReasonNoDevice {
		return out, err
	}
	second, err := c.overConnection(ctx, q, l)
	if second.unsent && second.slowDown == nil {
		return out, nil // the first decline stands, with its body if it has one
	}
	out.discardBody()
	if second.result.RDMA {
		q.node.limits.noDC.set()
	}
	return second, err
}

// withToken sends a request with a token for n bytes. known says that the server answered, which it does only when no work
// request is posted any more. An older server declines the timeout header, and gets the request again without it.
// With relaxed memory, the header for the closing READ is the likelier cause, and the caller drops that first.
func (c *Client) withToken(ctx context.Context, q call, token string, n int) (out outcome, known bool, err error) {
	q = q.with(tokenHeader, token).requireClosingRead()
	if !q.node.limits.noTimeoutHeader.isSet() {
		out, known, err = c.sendToken(ctx, q.with(timeoutHeader, wholeSeconds(c.cfg.Timeout)), n)
		if q.relaxed || !out.declinedHeaders() {
			return out, known, err
		}
		out.discardBody()
		q.node.limits.noTimeoutHeader.set()
	}
	return c.sendToken(ctx, q, n)
}
