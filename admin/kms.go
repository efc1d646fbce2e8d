package admin

import (
	"context"
	"fmt"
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

// KMSStatus describes the master keys, sorted by name. It has no secrets.
type KMSStatus struct {
	Keys     []MasterKey `json:"keys"`
	Problems []string    `json:"problems,omitempty"`
	Untried  int         `json:"untried,omitempty"` // bucket keys that there was no time to unwrap
}

// MasterKey is one named key. A version has the form "file:ID" or "vault:v2".
type MasterKey struct {
	Name    string         `json:"name"`
	Version string         `json:"version,omitempty"` // in use; empty if the key was removed
	Newest  string         `json:"newest,omitempty"`  // empty unless all nodes agree
	Buckets map[string]int `json:"buckets,omitempty"` // how many need each version
}

// KMSRotation is the result of one call of RotateMasterKeys, and the status after it.
type KMSRotation struct {
	KMSStatus
	Rewrapped int  `json:"rewrapped"`      // bucket keys
	More      bool `json:"more,omitempty"` // time ran out; call again
}

// Rotated reports whether only the newest version of each key is needed. A rotation reports
// the buckets of removed keys in Problems.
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
		if total += v.Rewrapped; err != nil || !v.More || v.Rewrapped == 0 {
			v.Rewrapped = total
			return v, err
		}
	}
}
