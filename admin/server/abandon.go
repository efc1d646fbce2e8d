package server

import (
	"context"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// NodeAbandoner is an optional extension of Node.
type NodeAbandoner interface {
	// AbandonNode is Node.Token for the replacement of a node that objects still need. Those objects
	// are lost when the token is used.
	AbandonNode(ctx context.Context, ttl time.Duration, name string) (admin.Token, error)
}

func (a *api) abandonNode(ctx context.Context, ttl time.Duration, name string) (admin.Token, error) {
	abandoner, ok := a.node.(NodeAbandoner)
	switch {
	case name == "":
		return admin.Token{}, oerr.Errorf("admin.token", oerr.InvalidArgument, "abandon-shards needs replaces, the name of the lost node")
	case !ok:
		return admin.Token{}, oerr.Errorf("admin.token", oerr.NotImplemented, "this node cannot abandon shards")
	}
	return abandoner.AbandonNode(ctx, ttl, name)
}
