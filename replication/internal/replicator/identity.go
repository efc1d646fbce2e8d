package replicator

import (
	"cmp"
	"context"
	"time"

	"objstore/copier"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

// A cursor says that versions have reached a bucket, which proves nothing once that bucket has been
// deleted or restored. So the state records the destination's identity, and a new one starts a walk.
// Each attempt reports the identity, and so does Verify, for waits and for idle buckets.

// verifyTimeout is half of an admin request's time. A destination that takes longer has not answered.
const verifyTimeout = 15 * time.Second

// identifyCommand returns the command that records what was seen, or nil if that is nothing new.
// seen is empty if the destination has not answered.
func identifyCommand(state *metadata.ReplicationState, seen string) *metadata.Command {
	if seen == metadata.DestinationUnknown && state.Destination != metadata.DestinationGone {
		seen = ""
	}
	seen = cmp.Or(seen, state.Destination, metadata.DestinationUnknown)
	if seen == state.Destination {
		return nil
	}
	args := &metadata.ReplicationCommand{Action: metadata.IdentifyDestination, Destination: seen,
		Progress: metadata.ReplicationProgress{Revision: state.Revision}}
	return &metadata.Command{Op: metadata.OpControlReplication, Replication: args}
}

// Verify asks for the identity of a rule's destination. If the state lacks it, Verify returns the
// arguments of the OpControlReplication that records it, also beside an error.
//
// The error is nil only if the destination has described its bucket. Its kind is Unavailable if the
// target's other buckets are likely to fail too.
func (s *Service) Verify(ctx context.Context, state *metadata.ReplicationState) (*metadata.ReplicationCommand, error) {
	endpoint, err := s.deps.Targets(state.Rule.Target)
	if err != nil {
		return nil, err
	}
	dest, err := newDestination(endpoint)
	if err != nil {
		return nil, err
	}
	defer dest.transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	seen, err := copier.Identify(ctx, dest.endpoint(), state.Rule.Bucket)
	if copier.Gone(err) {
		seen = metadata.DestinationGone
	}
	if err != nil {
		kind := oerr.PreconditionFailed
		if copier.StoreFailed(err) {
			kind = oerr.Unavailable
		}
		err = oerr.Errorf("replicator.verify", kind, "%s", delivery.ErrorText(dest.Explain(err)))
	}
	if cmd := identifyCommand(state, seen); cmd != nil && seen != "" {
		return cmd.Replication, err
	}
	return nil, err
}

// noteIdentity takes what an attempt has seen. A replacement stands until it is committed, because a
// long attempt reports an old identity.
func (c *consumer) noteIdentity(seen string, err error) {
	if copier.Gone(err) {
		seen = metadata.DestinationGone
	}
	if seen != "" && (c.seen == "" || c.seen == metadata.DestinationUnknown || !c.state.Replaced(c.seen)) {
		c.seen = seen
	}
}
