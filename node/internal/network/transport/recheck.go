package transport

import (
	"context"

	"objstore/internal/ident"
)

// Recheck closes the incoming connections of a node's processes that are no longer accepted, and waits for their handlers.
func (t *Transport) Recheck(ctx context.Context, id ident.Node) error {
	return t.server.Recheck(ctx, id)
}

// CloseRefused is Recheck for all nodes.
func (t *Transport) CloseRefused(ctx context.Context) error { return t.server.Recheck(ctx, 0) }

// RetireConnections makes the outgoing connections that are open now take no more work.
func (t *Transport) RetireConnections() { t.paths.RetireAll() }

// CloseRetired closes the retired connections that are idle, and returns how many are still open.
func (t *Transport) CloseRetired() int {
	t.client.CloseRetired()
	t.shards.CloseRetired()
	return t.paths.Retiring()
}
