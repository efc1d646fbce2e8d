package client

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"objstore/s3/rdma"
)

const (
	rememberFor    = time.Minute // after this, a feature that the server lacked is tried again
	reasonSelfTest = "self_test"
)

// serverLimits records what the server has recently shown that it lacks.
type serverLimits struct {
	noDC            expiringFlag // it serves RC only
	noTimeoutHeader expiringFlag // it is an older version that declines rdma.HeaderTimeout
}

// expiringFlag is true for rememberFor after each set.
type expiringFlag struct{ since atomic.Pointer[time.Time] }

func (f *expiringFlag) set() { f.since.Store(new(time.Now())) }

func (f *expiringFlag) isSet() bool {
	since := f.since.Load()
	return since != nil && time.Since(*since) < rememberFor
}

// overRDMA transfers the first n bytes of b, and retries while the server is overloaded. The caller falls back to HTTP if
// the outcome is a decline.
func (c *Client) overRDMA(ctx context.Context, q call, b *Buffer, n int) (out outcome, err error) {
	stopped := retrySlowDown(ctx, c.cfg.Retries, func() *Error {
		out, err = c.overBestTransport(ctx, q, b, n)
		if b.mr == nil { // it could not be registered again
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

// overBestTransport uses DC if both sides have it, and RC otherwise.
func (c *Client) overBestTransport(ctx context.Context, q call, b *Buffer, n int) (outcome, error) {
	if c.Transport() == TransportRC {
		return c.overConnection(ctx, q, b, n)
	}
	out, err := c.overDC(ctx, q, b, n)
	if c.cfg.Transport == TransportDC || out.reason != reasonSelfTest && out.reason != rdma.ReasonNoDevice {
		return out, err
	}
	second, err := c.overConnection(ctx, q, b, n)
	if second.unsent && second.slowDown == nil {
		return out, nil // the first decline stands, with its body if it has one
	}
	out.discardBody()
	if second.result.RDMA {
		c.server.noDC.set()
	}
	return second, err
}

// withToken sends a request with a token for n bytes. known says that the server answered, which it does only when no work
// request is posted any more. An older server declines the timeout header as foreign, or without a reason under
// OBJ_S3_RDMA_DECLINE=ok. It has touched no memory then, and gets the request again without the header.
func (c *Client) withToken(ctx context.Context, q call, token string, n int) (out outcome, known bool, err error) {
	q = q.with(tokenHeader, token)
	if !c.server.noTimeoutHeader.isSet() {
		out, known, err = c.sendToken(ctx, q.with(timeoutHeader, wholeSeconds(c.cfg.Timeout)), n)
		if out.reason != rdma.ReasonForeignHeaders && out.reason != "NotImplemented" && out.reason != noReason {
			return out, known, err
		}
		out.discardBody()
		c.server.noTimeoutHeader.set()
	}
	return c.sendToken(ctx, q, n)
}
