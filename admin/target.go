package admin

import (
	"context"
	"fmt"

	"objstore/iam/audit"
)

// TargetManager is an optional extension of Node. It serves the routes for the services that
// receive replicas and notifications. A failed connection check is PreconditionFailed.
type TargetManager interface {
	// Targets returns all targets, sorted by name.
	Targets(ctx context.Context) (TargetList, error)
	// AddTarget checks the connection, and registers the target.
	AddTarget(ctx context.Context, name string, req TargetRequest) (Target, error)
	// UpdateTarget checks the connection only if the request changes how nodes connect.
	UpdateTarget(ctx context.Context, name string, req TargetRequest) (Target, error)
	// CheckTarget connects to the target from this node.
	CheckTarget(ctx context.Context, name string) (Target, error)
	// RemoveTarget removes a target. Without force, one that buckets use is a Conflict.
	RemoveTarget(ctx context.Context, name string, force bool) error
}

// Target describes a target without its secrets.
type Target struct {
	Name string `json:"name"`
	Kind string `json:"kind"` // s3, webhook or nats
	ARN  string `json:"arn"`
	URL  string `json:"url"` // a webhook's path and query are replaced by /***

	Region         string `json:"region,omitempty"`
	BytesPerSecond int64  `json:"bytes_per_second,omitempty"`
	Subject        string `json:"subject,omitempty"`
	CASHA256       string `json:"ca_sha256,omitempty"` // of the PEM text; empty for the system's roots
	// Auth is none, access_key, token, password, creds, or unknown if the node cannot read the secret.
	Auth      string   `json:"auth"`
	AccessKey string   `json:"access_key,omitempty"`
	Users     []string `json:"users"` // who may use it besides administrators

	CheckedBy string   `json:"checked_by,omitempty"` // the node that connected to it during this call
	Warnings  []string `json:"warnings,omitempty"`
}

// TargetList is a list of targets.
type TargetList []Target

// TargetRequest describes a new target, or a change. Fields that are not set change nothing.
type TargetRequest struct {
	Kind string `json:"kind,omitempty"` // a new target needs Kind and URL
	URL  string `json:"url,omitempty"`

	Region         *string    `json:"region,omitempty"`           // s3
	BytesPerSecond *int64     `json:"bytes_per_second,omitempty"` // s3; 0 is no limit
	Subject        string     `json:"subject,omitempty"`          // nats
	CA             *string    `json:"ca,omitempty"`               // PEM; empty is the system's roots
	Key            *TargetKey `json:"key,omitempty"`              // an empty one removes the credentials

	AddUsers    []string `json:"add_users,omitempty"`
	RemoveUsers []string `json:"remove_users,omitempty"`
	NoCheck     bool     `json:"no_check,omitempty"` // do not connect to the target
}

// TargetKey holds one of four ways to authenticate to a target.
type TargetKey struct {
	AccessKey string `json:"access_key,omitempty"` // s3, with SecretKey
	SecretKey string `json:"secret_key,omitempty"`
	User      string `json:"user,omitempty"` // webhook or nats, with Password
	Password  string `json:"password,omitempty"`
	Token     string `json:"token,omitempty"` // webhook or nats
	Creds     string `json:"creds,omitempty"` // the content of a NATS .creds file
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
func putTarget(ctx context.Context, c *call, put func(context.Context, string, TargetRequest) (Target, error)) (any, error) {
	name := c.target("target")
	var req TargetRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	t, err := put(ctx, name, req)
	if err != nil {
		return nil, err
	}
	return t, c.describe(struct {
		NewKey bool `json:"new_key"`
		Target
	}{req.Key != nil, t})
}

// Targets returns all targets, sorted by name.
func (c *Client) Targets(ctx context.Context) (TargetList, error) {
	var v TargetList
	err := c.call(ctx, "GET", "/v1/targets", "", &v)
	return v, err
}

// AddTarget has a node check the connection to a target, and registers it.
func (c *Client) AddTarget(ctx context.Context, name string, req TargetRequest) (Target, error) {
	return changeWith[Target](ctx, c, "POST", "/v1/target", name, req)
}

// UpdateTarget changes a target.
func (c *Client) UpdateTarget(ctx context.Context, name string, req TargetRequest) (Target, error) {
	return changeWith[Target](ctx, c, "PATCH", "/v1/target", name, req)
}

// CheckTarget has a node connect to a target.
func (c *Client) CheckTarget(ctx context.Context, name string) (Target, error) {
	var v Target
	err := c.call(ctx, "POST", "/v1/target/check", nameQuery(name), &v)
	return v, err
}

// RemoveTarget removes a target that no bucket uses, or with force any target.
func (c *Client) RemoveTarget(ctx context.Context, name string, force bool) error {
	return c.change(ctx, "DELETE", "/v1/target", fmt.Sprintf("force=%t&%s", force, nameQuery(name)), nil, new(done))
}
