package object

import (
	"context"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// CreateLockedBucket is CreateBucket for a bucket that has versioning and object lock from the start.
func (e *Engine) CreateLockedBucket(ctx context.Context, name, owner string) error {
	return e.createdBucket(ctx, name, e.d.Buckets.CreateLocked(ctx, name, owner))
}

// BucketStatus returns a bucket's settings and usage.
func (e *Engine) BucketStatus(ctx context.Context, bucket string) (metadata.BucketStatus, error) {
	const op = "object.bucket_status"
	ans, err := e.query(ctx, bucket, &metadata.Query{Op: metadata.QueryBucket})
	if err != nil {
		return metadata.BucketStatus{}, oerr.Wrap(op, err)
	}
	if len(ans.Buckets) != 1 {
		return metadata.BucketStatus{}, oerr.Errorf(op, oerr.Internal, "the answer has %d buckets, expected 1", len(ans.Buckets))
	}
	return ans.Buckets[0], nil
}

// ConfigureBucket changes one of a bucket's settings to its value in settings. It applies to every later write.
func (e *Engine) ConfigureBucket(ctx context.Context, bucket string, setting metadata.Setting, settings metadata.BucketSettings) error {
	_, err := e.command(ctx, bucket, &metadata.Command{Op: metadata.OpConfigure, Setting: setting, Settings: settings})
	return oerr.Wrap("object.configure_bucket", err)
}
