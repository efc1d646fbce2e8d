package shard

import (
	"context"
	"errors"
	"fmt"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Mover carries cells between the registered memory of two nodes, beside the connection on which the nodes talk about
// them: who holds the bytes offers them, who wants them pulls (shard/rdma). All methods are safe for concurrent use.
// An error carries a Reason (ReasonOf); the cells then travel on the connection itself.
type Mover interface {
	// Usable says whether it is worth trying to move cells from or to node now. It does not wait.
	Usable(node ident.Node) error
	// Offer lets node read data, which lies inside buf, until the offer ends. The offer keeps buf for itself until
	// then; data must not change. It waits within ctx, and not for long, for a connection that is being made.
	Offer(ctx context.Context, node ident.Node, buf *Buf, data []byte) (Offer, error)
	// Pull fetches what a descriptor that node sent names into dst, and returns when nothing can write to dst any
	// more, whatever the outcome: somewhat after ctx has ended, when there is work in flight. It checks that the
	// descriptor names exactly len(dst) bytes; it does not check what the bytes are.
	Pull(ctx context.Context, node ident.Node, descriptor []byte, dst []byte) error
	// PullBatch is Pull for several offers as one transfer, which wakes its caller once. They succeed or fail
	// together. If they cannot form one transfer, it does nothing and reports false.
	PullBatch(ctx context.Context, node ident.Node, pulls []Pull) (batched bool, err error)
}

// Offer is memory that another node may read. Exactly one of Withdraw and Abandon ends it.
type Offer interface {
	// Descriptor tells the other node what to read, at most MaxDescriptor bytes. It is opaque to the connection.
	Descriptor() []byte
	// Withdraw ends the offer after the other node has said that nothing of it is posted any more.
	Withdraw()
	// Abandon ends an offer of which that is not known: the memory stays out of circulation until everything that
	// the other node could read it through is gone. It does not wait.
	Abandon()
}

// MaxDescriptor bounds an offer's descriptor, in bytes.
const MaxDescriptor = 256

// Reason says why cells did not travel by a Mover. Values are part of the wire format: append, never reuse.
type Reason uint8

const (
	ReasonNone         Reason = iota
	ReasonOther               // none of the following
	ReasonUnregistered        // the memory is not known to the device
	ReasonNoRail              // no device of this node is healthy
	ReasonPeer                // the other node has no device, or refused
	ReasonConnecting          // no connection to the other node is ready yet
	ReasonCircuit             // too many failures in a row; a probe will close the circuit again
	ReasonGeneration          // the descriptor is of a connection that is gone
	ReasonPermit              // no permit of the device's budget in time
	ReasonStalled             // posted work made no progress
	ReasonTransport           // the device reported a failed transfer
	ReasonAccess              // the other side's device refused access to its memory
	ReasonChecksum            // what arrived is not what was checksummed: stale until read again
	ReasonDescriptor          // a descriptor that no correct node sends
	ReasonEnded               // the caller gave up
	reasons
)

var reasonNames = [reasons]string{"none", "other", "unregistered", "no_rail", "peer", "connecting", "circuit_open", "generation",
	"no_permit", "stalled", "transport", "remote_access", "checksum", "descriptor", "ended"}

// String returns the reason's name as it stands in metrics labels and logs.
func (r Reason) String() string {
	if r < reasons {
		return reasonNames[r]
	}
	return fmt.Sprintf("reason_%d", uint8(r))
}

// Reasons returns all reasons for not moving, in order, for counters that exist before the first event.
func Reasons() []Reason {
	all := make([]Reason, 0, reasons-1)
	for r := ReasonOther; r < reasons; r++ {
		all = append(all, r)
	}
	return all
}

// NotMoved is a Mover's error.
type NotMoved struct {
	Reason Reason
	Err    error // nil when the reason says it all
}

func (e *NotMoved) Error() string {
	if e.Err == nil {
		return e.Reason.String()
	}
	return e.Reason.String() + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *NotMoved) Unwrap() error { return e.Err }

// Unmoved returns an Unavailable error with this reason.
func Unmoved(op string, r Reason, format string, args ...any) error {
	return oerr.E(op, oerr.Unavailable, &NotMoved{r, fmt.Errorf(format, args...)})
}

// ReasonOf returns the reason in err's chain, ReasonOther when there is none, ReasonNone for nil.
func ReasonOf(err error) Reason {
	var n *NotMoved
	switch {
	case err == nil:
		return ReasonNone
	case errors.As(err, &n):
		return n.Reason
	}
	return ReasonOther
}
