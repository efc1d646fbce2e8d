package transport

import (
	"context"

	"objstore/internal/ident"
)

// Recheck closes the incoming connections of a node's processes that are no longer accepted, and waits for their handlers.
func (t *Transport) Recheck(ctx context.Context, id ident.Node) error {
	return t.server.Recheck(ctx, id)
}
