package admin

import (
	"context"
	"fmt"
)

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
