package admin

import (
	"context"
	"fmt"
	"slices"

	"objstore/iam/audit"
	"objstore/internal/edge/sigv4"
)

// KeyManager is an optional extension of Node. It serves the routes for master keys.
type KeyManager interface {
	// KMSStatus has every node try every key, and counts the bucket keys.
	KMSStatus(ctx context.Context) (KMSStatus, error)
	// AddMasterKey lets requests name a key.
	AddMasterKey(ctx context.Context, name string) error
	// RemoveMasterKey undoes AddMasterKey. Without force, a key that buckets use is a Conflict.
	RemoveMasterKey(ctx context.Context, name string, force bool) error
	// RotateMasterKeys wraps bucket keys with the newest version that all nodes have. It may be
	// interrupted and repeated.
	RotateMasterKeys(ctx context.Context) (KMSRotation, error)
}

// BucketKeyAbandoner is an optional extension of Node.
type BucketKeyAbandoner interface {
	// AbandonBucketKey gives up what a bucket has encrypted with a master key that is lost or removed,
	// so that rotations stop waiting for it. Without force, a key that may be in use is a Conflict.
	AbandonBucketKey(ctx context.Context, name, bucket string, force bool) error
}

// KMSStatus describes the master keys, sorted by name. It has no secrets.
type KMSStatus struct {
	Keys     []MasterKey `json:"keys"`
	Problems []string    `json:"problems,omitempty"`
	Untried  int         `json:"untried,omitempty"` // bucket keys that there was no time to unwrap
	Warnings []string    `json:"warnings,omitempty"`
}

// MasterKey is one named key. A version has the form "file:ID" or "vault:v2".
type MasterKey struct {
	Name    string         `json:"name"`
	Version string         `json:"version,omitempty"` // in use; empty if the key was removed
	Newest  string         `json:"newest,omitempty"`  // empty unless all nodes agree
	Buckets map[string]int `json:"buckets,omitempty"` // how many need each version

	Abandoned map[string]int `json:"abandoned,omitempty"` // how many buckets have given up each version
	// Retirable has the former versions that only earlier backups need. It is empty without proof of that.
	// All keys share the lines of a key file, so those appear only under the key named default.
	Retirable []string `json:"retirable,omitempty"`
}

// KMSRotation is the result of one call of RotateMasterKeys, and the status after it.
type KMSRotation struct {
	KMSStatus
	Rewrapped int  `json:"rewrapped"`      // bucket keys
	More      bool `json:"more,omitempty"` // time ran out; call again
}

// Rotated reports whether only the newest version of each listed key is needed, and there are no
// problems. Only MasterKey.Retirable says which versions may be deleted.
func (s *KMSStatus) Rotated() bool {
	for _, k := range s.Keys {
		if k.Version != k.Newest {
			return false
		}
		for version := range k.Buckets {
			if k.Version != "" && version != k.Version {
				return false
			}
		}
	}
	return len(s.Problems) == 0
}

// HasRetirable reports whether any version may be deleted.
func (s *KMSStatus) HasRetirable() bool {
	return slices.ContainsFunc(s.Keys, func(k MasterKey) bool { return len(k.Retirable) > 0 })
}

func (a *api) kmsStatus(ctx context.Context, _ *call) (any, error) { return a.keys.KMSStatus(ctx) }

func (a *api) rotateMasterKeys(ctx context.Context, c *call) (any, error) {
	r, err := a.keys.RotateMasterKeys(ctx)
	c.resource, c.detail = "master-key/*", fmt.Sprintf("rewrapped=%d complete=%t", r.Rewrapped, err == nil && r.Rotated())
	return r, err
}

func (a *api) addMasterKey(ctx context.Context, c *call) (any, error) {
	return done{}, a.keys.AddMasterKey(ctx, c.target("master-key"))
}

func (a *api) removeMasterKey(ctx context.Context, c *call) (any, error) {
	name := c.target("master-key")
	force, err := c.flag("force")
	if err != nil {
		return nil, err
	}
	return done{}, a.keys.RemoveMasterKey(ctx, name, force)
}

// abandonRoute is the row of POST /v1/kms/abandon in the route table.
func (a *api) abandonRoute() route {
	abandoner, served := a.node.(BucketKeyAbandoner)
	abandon := func(ctx context.Context, c *call) (any, error) {
		name, bucket := c.target("master-key"), c.URL.Query().Get("bucket")
		force, err := c.flag("force")
		if err != nil {
			return nil, err
		}
		c.detail += " bucket=" + bucket
		return done{}, abandoner.AbandonBucketKey(ctx, name, bucket, force)
	}
	return route{"POST /v1/kms/abandon", "admin:DeleteMasterKeys", audit.Changed, served, a.replyTo(abandon)}
}

// AbandonBucketKey is BucketKeyAbandoner.AbandonBucketKey.
func (c *Client) AbandonBucketKey(ctx context.Context, name, bucket string, force bool) error {
	query := fmt.Sprintf("bucket=%s&force=%t&%s", sigv4.EscapeQuery(bucket), force, nameQuery(name))
	return c.change(ctx, "POST", "/v1/kms/abandon", query, nil, new(done))
}

// KMSStatus returns the master keys, and which nodes cannot use them.
func (c *Client) KMSStatus(ctx context.Context) (KMSStatus, error) {
	var v KMSStatus
	return v, c.call(ctx, "GET", "/v1/kms", "", &v)
}

// AddMasterKey lets requests name a key.
func (c *Client) AddMasterKey(ctx context.Context, name string) error {
	return c.change(ctx, "POST", "/v1/kms/key", nameQuery(name), nil, new(done))
}

// RemoveMasterKey removes a key that no bucket uses, or with force any key.
func (c *Client) RemoveMasterKey(ctx context.Context, name string, force bool) error {
	return c.change(ctx, "DELETE", "/v1/kms/key", fmt.Sprintf("force=%t&%s", force, nameQuery(name)), nil, new(done))
}

// RotateMasterKeys continues a rotation until it is complete or makes no progress.
func (c *Client) RotateMasterKeys(ctx context.Context) (KMSRotation, error) {
	for total := 0; ; {
		var v KMSRotation
		err := c.call(ctx, "POST", "/v1/kms/rotate", "", &v)
		total += v.Rewrapped
		if err != nil || !v.More || v.Rewrapped == 0 {
			v.Rewrapped = total
			return v, err
		}
	}
}
