package server

import (
	"context"

	"objstore/admin"
)

// LostLister is an optional extension of Node. It serves GET /v1/lost.
type LostLister interface {
	// Lost returns one page of the objects that have lost shards. after is empty, or the previous page's Next.
	Lost(ctx context.Context, after string) (admin.LostReport, error)
}
