package object

import (
	"context"
	"slices"
	"strings"

	"objstore/cluster"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// bucket returns an existing bucket. A hit in this node's view is served from it; a miss costs one group-0 ReadIndex
// before it becomes NoSuchBucket (PROTOCOLS B).
func (e *Engine) bucket(ctx context.Context, name string) (*cluster.Bucket, error) {
	if b := e.d.Cluster.View().Buckets[name]; b != nil && b.State != cluster.BucketCreating {
		return b, bucketpin.Check(ctx, name, b.ID)
	}
	v, err := e.sync(ctx)
	if err != nil {
		return nil, err
	}
	if b := v.Buckets[name]; b != nil && b.State != cluster.BucketCreating {
		return b, bucketpin.Check(ctx, name, b.ID)
	}
	return nil, oerr.Errorf("object.bucket", oerr.NoSuchBucket, "no bucket %q", name)
}

func (e *Engine) sync(ctx context.Context) (*cluster.View, error) {
	return e.drives.Sync(ctx)
}

// CreateBucket makes a bucket. BucketExists when there is one of this name, Unavailable while that one is being deleted.
func (e *Engine) CreateBucket(ctx context.Context, name, owner string) error {
	return e.createdBucket(ctx, name, e.d.Buckets.Create(ctx, name, owner))
}

// createdBucket returns the result of a bucket creation that ended with err.
func (e *Engine) createdBucket(ctx context.Context, name string, err error) error {
	const op = "object.create_bucket"
	if oerr.Is(err, oerr.BucketExists) { // callers take this to mean that they can use the bucket
		v, syncErr := e.sync(ctx)
		if syncErr != nil {
			return syncErr
		}
		if b := v.Buckets[name]; b == nil || b.State != cluster.BucketActive {
			return oerr.ByClient(oerr.Errorf(op, oerr.Unavailable, "bucket %q is being deleted; try again", name))
		}
	}
	return oerr.Wrap(op, err)
}

// DeleteBucket removes an empty bucket.
func (e *Engine) DeleteBucket(ctx context.Context, name string) error {
	return oerr.Wrap("object.delete_bucket", e.d.Buckets.Delete(ctx, name))
}

// HeadBucket says that a bucket exists. This node's view may still have one that was just deleted, so
// the bucket's own group must confirm it. Like a request for an object, that works without group 0.
func (e *Engine) HeadBucket(ctx context.Context, name string) (BucketInfo, error) {
	b, err := e.bucket(ctx, name)
	if err != nil {
		return BucketInfo{}, err
	}
	// Any query will do. The prefix keeps this one from scanning rows.
	if _, err := e.query(ctx, name, &metadata.Query{Op: metadata.QueryUploads, Prefix: "\x01", Max: 1}); err != nil {
		return BucketInfo{}, oerr.Wrap("object.head_bucket", err)
	}
	return BucketInfo{Name: b.Name, Created: b.Created, Owner: b.Owner}, nil
}

// ListBuckets returns all buckets by name. It costs a group-0 ReadIndex: a bucket that another node just made is in it.
func (e *Engine) ListBuckets(ctx context.Context) ([]BucketInfo, error) {
	v, err := e.sync(ctx)
	if err != nil {
		return nil, err
	}
	infos := make([]BucketInfo, 0, len(v.Buckets))
	for _, b := range v.Buckets {
		if b.State != cluster.BucketCreating {
			infos = append(infos, BucketInfo{Name: b.Name, Created: b.Created, Owner: b.Owner})
		}
	}
	slices.SortFunc(infos, func(a, b BucketInfo) int { return strings.Compare(a.Name, b.Name) })
	return infos, nil
}

// BucketCount estimates the length of ListBuckets from this node's copy of the map, without I/O.
func (e *Engine) BucketCount() int { return len(e.d.Cluster.View().Buckets) }
