package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

// minPlaced is the size in bytes below which storage nodes do not write a read themselves.
const minPlaced = 1 << 20

// tokenFunc formats a DC or RC token.
type tokenFunc func(mr *verbs.MR, offset, n int) string

// sendLeased sends a request with a token for the lease's memory, once. Every token of the client's
// own requests leaves through here. The results are those of withToken.
//
// With direct placement, storage nodes write to the buffer. One that is frozen just before its write
// may resume at any time, for example after the gateway has sent those bytes itself and the caller has
// reused the buffer. A gateway therefore allows it only if the request promises to revoke its key.
//
// Invariant: when sendLeased returns from a request that promised, either the response has confirmed
// that all writes have ended, or the key is revoked, or the error wraps ErrNotRevoked. What the client
// remembers of a node decides only whether it promises.
func (c *Client) sendLeased(ctx context.Context, q call, l *lease, token tokenFunc) (out outcome, known bool, err error) {
	dcRead := q.dc && q.reads
	if err := l.register(q.relaxed || (!dcRead && l.region.wantsRelaxed())); err != nil {
		return outcome{declined: true, unregistered: err}, true, nil
	}
	promised := dcRead && l.n >= minPlaced && !q.node.limits.noWrites.Load() && !l.rail.noWindows.Load()
	if promised {
		q = q.with(strings.ToLower(rdma.HeaderDirectPlacement), rdma.Promise{Revocable: true, Mbps: l.rail.mbps()}.String())
	}
	out, known, err = c.sendToken(ctx, q.with(tokenHeader, token(l.mr, l.offset(), l.n)), l.n)
	if known && q.reads {
		q.node.limits.noWrites.Store(out.writes == "")
	}
	unanswered := q.dc && !known // over RC, the caller closes the connection
	unconfirmed := out.writes != rdma.WritesEnded && (promised || out.writes != "")
	if !unanswered && !unconfirmed {
		return out, known, err
	}
	failed := l.revoke()
	if failed == nil {
		return out, known, err
	}
	out.discardBody()
	if known && err != nil { // as an *Error, it would invite a retry into the same memory
		err = fmt.Errorf("the node answered %s", err.Error())
	}
	return outcome{}, false, errors.Join(err, failed)
}
