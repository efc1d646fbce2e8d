package replication

import (
	"context"

	"objstore/metadata"
)

// VerifyDestination asks a rule's destination for its identity. If that is news, it returns the
// arguments of the metadata.OpControlReplication that records it.
func (s *Service) VerifyDestination(ctx context.Context, state *metadata.ReplicationState) *metadata.ReplicationCommand {
	return s.replicator.Verify(ctx, state)
}
