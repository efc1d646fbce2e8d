package client

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"objstore/internal/oerr"
)

// maxSends is how many nodes may receive one request. It bounds the load that an unreadable object
// causes. Nodes that cannot be reached, or are postponed (see route), do not count.
const maxSends = 4

// attempt runs a whole operation on q.node, including the response's body. When it returns, that
// node no longer accesses the buffer, unless the error wraps ErrNotRevoked.
type attempt func(ctx context.Context, q call) error

// unsentError marks a failure that came before any byte of the request left.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// withFailover runs an operation on one node after another until one gives a final answer.
//
// A Put or Delete moves on only if it certainly had no effect or has a write ID (see write), unless
// Config.RepeatWrites accepts the risk. The other writes are safe to repeat: Complete names the
// ETag of each part, and a completed upload gives the same answer again.
//
// Once the outcome of an attempt is unknown, no later refusal makes the operation's outcome known.
func (c *Client) withFailover(ctx context.Context, q call, try attempt) error {
	if err := c.nodes.awaitSurvey(ctx); err != nil {
		return err
	}
	var (
		suspects []*node // answered with a server error
		unknown  error   // the first attempt that may still take effect
		err      error
	)
	r := &route{retries: c.cfg.Retries}
	q.route = r
	for sends := 0; sends < maxSends; {
		if q.node = c.nodes.pick(r); q.node == nil {
			break
		}
		r.tried = append(r.tried, q.node)
		previous := err
		err = c.tryNode(ctx, q, try)
		if ctx.Err() != nil {
			break
		}
		if !failedAtNode(err) {
			c.nodes.avoid(suspects...) // this node shows that the request was not the cause
			for _, n := range r.postponed {
				if n != q.node {
					c.nodes.markAvoided(n)
				}
			}
			break
		}
		suspect := c.nodes.recordFailure(q.node, err)
		if errors.Is(err, ErrNotRevoked) {
			break
		}
		if !slices.Contains(r.tried, q.node) { // postponed
			continue
		}
		if suspect {
			suspects = append(suspects, q.node)
		}
		if _, unsent := errors.AsType[unsentError](err); unsent {
			if previous != nil {
				err = previous // it says more about the request
			}
			continue
		}
		sends++
		if slowDownIn(err) != nil {
			r.retries = 0 // they are used up
		} else if !q.reads && unknown == nil {
			unknown = err
		}
		if unknown != nil && q.write != nil && !c.cfg.RepeatWrites {
			if !q.write.protected {
				c.nodes.avoid(suspects...)
				break
			}
			q.write.pinned = true
		}
	}
	if err == nil && q.write != nil {
		return q.write.confirm()
	}
	if err != nil && unknown != nil && !IsOutcomeUnknown(err) {
		return oerr.Errorf("client.request", oerr.OutcomeUnknown, "%w; an earlier attempt may have taken effect: %w", err, unknown)
	}
	return err
}

// tryNode runs one attempt on the node that was picked for it.
func (c *Client) tryNode(ctx context.Context, q call, try attempt) (err error) {
	defer func() { c.nodes.release(q.node, err == nil) }()
	if err := c.admit(ctx, q); err != nil {
		return err
	}
	return c.tryRails(ctx, q, try)
}

// failedAtNode reports whether another node might succeed.
func failedAtNode(err error) bool {
	if err == nil || IsInvalidArgument(err) || errors.Is(err, errNoCredentials) {
		return false
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented
	}
	return true
}
