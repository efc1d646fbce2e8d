package server

import (
	"context"

	"objstore/admin"
	"objstore/iam/audit"
)

// TargetManager is an optional extension of Node. It serves the routes for the services that
// receive replicas and notifications. A failed connection check is PreconditionFailed.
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

// targetRoutes are the rows for targets in the route table.
func (a *api) targetRoutes() []route {
	m, served := a.node.(TargetManager)
	list := func(ctx context.Context, _ *call) (any, error) { return m.Targets(ctx) }
	add := func(ctx context.Context, c *call) (any, error) { return putTarget(ctx, c, m.AddTarget) }
	update := func(ctx context.Context, c *call) (any, error) { return putTarget(ctx, c, m.UpdateTarget) }
	check := func(ctx context.Context, c *call) (any, error) { return m.CheckTarget(ctx, c.target("target")) }
	remove := func(ctx context.Context, c *call) (any, error) {
		name := c.target("target")
		force, err := c.flag("force")
		if err != nil {
			return nil, err
		}
		return done{}, m.RemoveTarget(ctx, name, force)
	}
	return []route{
		{"GET /v1/targets", "admin:ListTargets", unlogged, served, reserving(pageBytes, a.replyTo(list))},
		{"POST /v1/target", "admin:CreateTarget", audit.Changed, served, a.replyTo(add)},
		{"PATCH /v1/target", "admin:UpdateTarget", audit.Changed, served, a.replyTo(update)},
		{"POST /v1/target/check", "admin:CheckTarget", audit.Allowed, served, a.replyTo(check)},
		{"DELETE /v1/target", "admin:DeleteTarget", audit.Changed, served, a.replyTo(remove)},
	}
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
