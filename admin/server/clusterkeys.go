package server

import (
	"context"
	"fmt"
	"strconv"

	"objstore/admin"
	"objstore/internal/oerr"
)

// KeyRotator replaces the cluster's own keys: its CA, seal key,
// gossip key and node keys. Master keys belong to KeyManager.
type KeyRotator interface {
	// ClusterKeys says which keys are in use, and how far a rotation has come.
	ClusterKeys(ctx context.Context) (admin.ClusterKeys, error)
	// RotateClusterKeys takes at most one step of a rotation. Call it until Phase is empty. If a node is
	// down or not ready, the error is PreconditionFailed and names it.
	RotateClusterKeys(ctx context.Context, req admin.RotateRequest) (admin.ClusterKeys, error)
}

func (a *api) rotateClusterKeys(ctx context.Context, c *call) (_ any, err error) {
	var req admin.RotateRequest
	if req.Now, err = c.flag("now"); err != nil {
		return nil, err
	}
	if req.AllowUnsealed, err = c.flag("allow_unsealed"); err != nil {
		return nil, err
	}
	if text := c.URL.Query().Get("from"); text != "" {
		from, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, oerr.Errorf("admin.rotate_keys", oerr.InvalidArgument, "from: invalid value %.40q; use the generation in use", text)
		}
		req.Start, req.From = true, uint32(from)
	}
	keys, err := a.node.RotateClusterKeys(ctx, req)
	c.resource, c.detail = "cluster-keys", fmt.Sprintf("now=%t allow_unsealed=%t", req.Now, req.AllowUnsealed)
	if err == nil {
		c.detail += fmt.Sprintf(" generation=%d phase=%s", keys.Generation, keys.Phase)
	}
	return keys, err
}
