package server

import (
	"context"

	"objstore/admin"
	"objstore/iam/policy"
	"objstore/internal/ident"
)

// topReporter is an optional extension of Node. It serves GET /v1/traffic/top.
type topReporter interface {
	// TopRequests leaves out the keys for which mayList returns false.
	TopRequests(ctx context.Context, mayList func(bucket string, id ident.ID, key string) bool) (admin.TopRequests, error)
}

// listPermit is an optional extension of Permit. Without it, the caller sees no object's name.
type listPermit interface {
	// MayList reports whether the caller could list the key. All questions of a request share one budget.
	MayList(bucket string, id ident.ID, key string, budget *policy.Budget) bool
}

func (a *api) topRequests(ctx context.Context, c *call) (any, error) {
	permit, ok := c.caller.Permit.(listPermit)
	var budget policy.Budget
	return a.top.TopRequests(ctx, func(bucket string, id ident.ID, key string) bool {
		return ok && permit.MayList(bucket, id, key, &budget)
	})
}
