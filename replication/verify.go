package replication

import (
	"context"

	"objstore/metadata"
)

// ConfirmDestination asks a rule's destination for its identity. If that is news, it returns the
// arguments of the metadata.OpControlReplication that records it, also beside an error. The error is
// nil only if the destination has answered, and Unavailable if the whole target seems to have failed.
func (s *Service) ConfirmDestination(ctx context.Context, state *metadata.ReplicationState) (*metadata.ReplicationCommand, error) {
	return s.replicator.Verify(ctx, state)
}
