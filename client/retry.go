package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	defaultRetries = 8
	firstBackoff   = 100 * time.Millisecond // doubles with each retry
	maxBackoff     = 10 * time.Second
	maxRetryAfter  = time.Minute // a server that asks for a longer pause is not retried
)

// slowDownIn returns the 503 SlowDown that err wraps, or nil. The server has stored nothing for such a request.
// Any 503 for a HEAD counts, because it cannot name its code.
func slowDownIn(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusServiceUnavailable && (e.Code == "SlowDown" || e.bodiless) {
		return e
	}
	return nil
}

// parseRetryAfter reads seconds or an HTTP date (RFC 9110, 10.2.3). Anything else is 0.
func parseRetryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return max(0, time.Until(at))
	}
	return 0
}

// retrySlowDown calls attempt until it reports no SlowDown or the retries are used up. It fails only if ctx ends in a pause.
func retrySlowDown(ctx context.Context, retries int, attempt func() *Error) error {
	for backoff := firstBackoff; ; backoff = retry.Next(backoff, firstBackoff, maxBackoff) {
		slowDown := attempt()
		if slowDown == nil || retries <= 0 || slowDown.retryAfter > maxRetryAfter {
			return nil
		}
		retries--
		// Jitter spreads a burst that was refused together. It only adds, to respect Retry-After.
		pause := max(backoff, slowDown.retryAfter)
		if !retry.Pause(ctx, pause/2+retry.Jitter(pause)) {
			return oerr.E("client.retry", oerr.KindOf(ctx.Err()), fmt.Errorf("%w after %w", ctx.Err(), slowDown))
		}
	}
}

// retryOrLeave is retrySlowDown, but fails with the SlowDown as soon as another node should be tried.
func (c *Client) retryOrLeave(ctx context.Context, r *route, attempt func() *Error) error {
	var left error
	stopped := retrySlowDown(ctx, r.retries, func() *Error {
		slowDown := attempt()
		if slowDown != nil && c.nodes.postpone(r) {
			left = slowDown
			return nil
		}
		return slowDown
	})
	return cmp.Or(stopped, left)
}

// sendBody sends a request whose body travels over HTTP, and retries SlowDown. lost is the kind of a transport error.
// The caller closes the response's body.
func (c *Client) sendBody(ctx context.Context, op string, q call, lost oerr.Kind) (r *http.Response, err error) {
	stopped := c.retryOrLeave(ctx, q.route, func() *Error {
		if r, err = c.send(ctx, q); err != nil {
			err = oerr.E(op, lost, err)
			return nil
		}
		if r.StatusCode == http.StatusOK || (r.StatusCode == http.StatusPartialContent && q.method == http.MethodGet) {
			return nil
		}
		err = fmt.Errorf("%s: %w", op, failure(r))
		_ = r.Body.Close() // it has been read
		return slowDownIn(err)
	})
	if stopped != nil {
		return nil, stopped
	}
	return r, err
}
