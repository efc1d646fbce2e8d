package server

import (
	"context"
	"fmt"

	"objstore/admin"
)

// KeyManager manages the master keys.
type KeyManager interface {
	// KMSStatus has every node try every key, and counts the bucket keys.
	KMSStatus(ctx context.Context) (admin.KMSStatus, error)
	// AddMasterKey lets requests name a key.
	AddMasterKey(ctx context.Context, name string) error
	// RemoveMasterKey undoes AddMasterKey. Without force, a key that buckets use is a Conflict.
	RemoveMasterKey(ctx context.Context, name string, force bool) error
	// RotateMasterKeys wraps bucket keys with the newest version that all nodes have. It may be
	// interrupted and repeated.
	RotateMasterKeys(ctx context.Context) (admin.KMSRotation, error)
	// AbandonBucketKey gives up what a bucket has encrypted with a master key that is lost or removed,
	// so that rotations stop waiting for it. Without force, a key that may be in use is a Conflict.
	AbandonBucketKey(ctx context.Context, name, bucket string, force bool) error
}

func (a *api) rotateMasterKeys(ctx context.Context, c *call) (any, error) {
	r, err := a.node.RotateMasterKeys(ctx)
	c.resource, c.detail = "master-key/*", fmt.Sprintf("rewrapped=%d complete=%t", r.Rewrapped, err == nil && r.Rotated())
	return r, err
}

func (a *api) addMasterKey(ctx context.Context, c *call) (any, error) {
	return done{}, a.node.AddMasterKey(ctx, c.target("master-key"))
}

func (a *api) removeMasterKey(ctx context.Context, c *call) (any, error) {
	name := c.target("master-key")
	force, err := c.flag("force")
	if err != nil {
		return nil, err
	}
	return done{}, a.node.RemoveMasterKey(ctx, name, force)
}

func (a *api) abandonBucketKey(ctx context.Context, c *call) (any, error) {
	name, bucket := c.target("master-key"), c.URL.Query().Get("bucket")
	force, err := c.flag("force")
	if err != nil {
		return nil, err
	}
	c.detail += " bucket=" + bucket
	return done{}, a.node.AbandonBucketKey(ctx, name, bucket, force)
}
