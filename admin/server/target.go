package server

import (
	"context"

	"objstore/admin"
)

// TargetManager stores the services that receive replicas and notifications. A failed
// connection check is PreconditionFailed.
type TargetManager interface {
	// Targets returns all targets, sorted by name.
	Targets(ctx context.Context) (admin.TargetList, error)
	// AddTarget checks the connection, and registers the target.
	AddTarget(ctx context.Context, name string, req admin.TargetRequest) (admin.Target, error)
	// UpdateTarget checks the connection only if the request changes how nodes connect.
	UpdateTarget(ctx context.Context, name string, req admin.TargetRequest) (admin.Target, error)
	// CheckTarget connects to the target from this node.
	CheckTarget(ctx context.Context, name string) (admin.Target, error)
	// RemoveTarget removes a target. Without force, one that buckets use is a Conflict.
	RemoveTarget(ctx context.Context, name string, force bool) error
}

func (a *api) addTarget(ctx context.Context, c *call) (any, error) {
	return putTarget(ctx, c, a.node.AddTarget)
}

func (a *api) updateTarget(ctx context.Context, c *call) (any, error) {
	return putTarget(ctx, c, a.node.UpdateTarget)
}

func (a *api) checkTarget(ctx context.Context, c *call) (any, error) {
	return a.node.CheckTarget(ctx, c.target("target"))
}

func (a *api) removeTarget(ctx context.Context, c *call) (any, error) {
	name := c.target("target")
	force, err := c.flag("force")
	if err != nil {
		return nil, err
	}
	return done{}, a.node.RemoveTarget(ctx, name, force)
}

// putTarget records the result in the audit log, because the request holds secrets.
func putTarget(ctx context.Context, c *call, put func(context.Context, string, admin.TargetRequest) (admin.Target, error)) (any, error) {
	name := c.target("target")
	var req admin.TargetRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	t, err := put(ctx, name, req)
	if err != nil {
		return nil, err
	}
	return t, c.describe(struct {
		NewKey bool `json:"new_key"`
		admin.Target
	}{req.Key != nil, t})
}
