package server

import (
	"context"
	"fmt"
	"strconv"

	"objstore/admin"
	"objstore/internal/oerr"
)

// BucketManager creates buckets, reports their settings and usage, and sets their quotas.
type BucketManager interface {
	// Buckets returns every bucket, sorted by name. One whose metadata group does not answer has no Status.
	Buckets(ctx context.Context) (admin.BucketList, error)
	Bucket(ctx context.Context, name string) (admin.Bucket, error)
	CreateBucket(ctx context.Context, name string, req admin.BucketRequest) (admin.NewBucket, error)
	// SetQuota limits a bucket's size in bytes. Zero removes the limit.
	SetQuota(ctx context.Context, name string, bytes int64) error
}

func (a *api) setQuota(ctx context.Context, c *call) (any, error) {
	name, text := c.target("bucket"), c.URL.Query().Get("bytes")
	bytes, err := strconv.ParseInt(text, 10, 64)
	if err != nil || bytes < 0 {
		return nil, oerr.Errorf("admin.quota", oerr.InvalidArgument, "bytes: invalid value %.40q; use a number, or 0 for no quota", text)
	}
	c.detail = fmt.Sprintf("bytes=%d", bytes)
	return done{}, a.node.SetQuota(ctx, name, bytes)
}
