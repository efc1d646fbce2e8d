package direct

import (
	"context"
	"errors"
	"fmt"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/dc"
)

// Reason says why something was not placed. Values are part of the wire format: append, never reuse.
type Reason uint8

// The reasons.
const (
	ReasonNone        Reason = iota
	ReasonOther              // none of the following
	ReasonOff                // the node does not place, or not yet
	ReasonClock              // the order does not know the node's clock: it is sent again
	ReasonLate               // the order's time was over before anything was posted
	ReasonDenied             // the node's own rule says that the memory is not the requester's
	ReasonBusy               // no staging memory or initiator was free in time
	ReasonUnreachable        // the node has no way to the client
	ReasonPortDown           // no RDMA port of the node is active
	ReasonShard              // the node could not read its shard, or it is not what it should be
	ReasonDelivery           // the client's memory does not hold what was written: two MTUs
	ReasonNoAnswer           // the client's adapter did not answer
	ReasonAccess             // the client's memory refused
	ReasonStopped            // cancelled, or the budget was over, with work posted

	ReasonPace       // the gateway: too much is in flight to the client, or to the node
	ReasonUnsent     // the gateway: the node could not be reached
	ReasonConnection // the gateway: the connection broke before the answer
	ReasonSilent     // the gateway: no answer in time
	ReasonAvoided    // the gateway: an earlier order has failed, and no probe has succeeded since
	reasonHedged     // the gateway: one of the node's drives was too slow
	reasons
)

var reasonNames = [reasons]string{"none", "other", "off", "clock", "late", "denied", "busy", "unreachable", "port_down", "shard", "delivery",
	"no_answer", "remote_access", "stopped", "pace", "unsent", "connection", "silent", "avoided", "hedged"}

// String returns the reason's name as it stands in metrics labels and logs.
func (r Reason) String() string {
	if r < reasons {
		return reasonNames[r]
	}
	return reasonNames[ReasonOther]
}

// Reasons returns all reasons for not placing, in order.
func Reasons() []Reason {
	all := make([]Reason, 0, reasons-1)
	for r := ReasonOther; r < reasons; r++ {
		all = append(all, r)
	}
	return all
}

// NotPlaced is the cause in the error of a placement.
type NotPlaced struct {
	Reason Reason
	Detail string // what the node said
}

// Error implements error.
func (e *NotPlaced) Error() string {
	if e.Detail == "" {
		return "not placed: " + e.Reason.String()
	}
	return fmt.Sprintf("not placed: %s: %s", e.Reason, e.Detail)
}

// ReasonOf returns the reason in err's chain, ReasonOther when there is none, ReasonNone for nil.
func ReasonOf(err error) Reason {
	var n *NotPlaced
	switch {
	case err == nil:
		return ReasonNone
	case errors.As(err, &n):
		return n.Reason
	}
	return ReasonOther
}

// notPlaced is Unavailable where the node may be in trouble, DeadlineExceeded where it is slow, and Busy where it is neither.
func notPlaced(r Reason, detail string) error {
	kind := oerr.Busy
	switch r {
	case ReasonUnsent, ReasonConnection:
		kind = oerr.Unavailable
	case ReasonSilent:
		kind = oerr.DeadlineExceeded
	}
	return oerr.E("direct.place", kind, &NotPlaced{r, detail})
}

// errShard marks what went wrong before anything could be posted.
var errShard = errors.New("the shard")

// reasonFor classifies what dc.Place returned.
func reasonFor(err error) Reason {
	for _, c := range []struct {
		err    error
		reason Reason
	}{
		{errShard, ReasonShard}, {dc.ErrLate, ReasonLate}, {dc.ErrStopped, ReasonStopped}, {dc.ErrBusy, ReasonBusy}, {dc.ErrStaging, ReasonBusy},
		{dc.ErrUnreachable, ReasonUnreachable}, {dc.ErrDown, ReasonPortDown}, {dc.ErrNotDelivered, ReasonDelivery},
		{verbs.StatusRemoteInvalid, ReasonDelivery}, {verbs.StatusRetryExceeded, ReasonNoAnswer}, {verbs.StatusRemoteAccess, ReasonAccess},
		{context.Canceled, ReasonStopped}, {context.DeadlineExceeded, ReasonLate},
	} {
		if errors.Is(err, c.err) {
			return c.reason
		}
	}
	return ReasonOther
}
