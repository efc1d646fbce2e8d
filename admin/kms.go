package admin

import (
	"context"
	"fmt"
	"slices"

	"objstore/internal/edge/sigv4"
)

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
