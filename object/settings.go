package object

import (
	"context"

	"objstore/internal/oerr"
	"objstore/metadata"
)

// LockedBuckets is an optional extension of Buckets.
type LockedBuckets interface {
	// CreateLocked is Create for a bucket that has versioning and object lock from the start.
	CreateLocked(ctx context.Context, name, owner string) error
}

// CreateLockedBucket is CreateBucket for a bucket that has versioning and object lock from the start.
func (e *Engine) CreateLockedBucket(ctx context.Context, name, owner string) error {
	buckets, ok := e.d.Buckets.(LockedBuckets)
	if !ok {
		return oerr.Errorf("object.create_bucket", oerr.NotImplemented, "this engine cannot create buckets with object lock")
	}
	if err := e.RequireVersioning(ctx, "object lock"); err != nil {
		return err
	}
	return e.createdBucket(ctx, name, buckets.CreateLocked(ctx, name, owner))
}

// BucketStatus returns a bucket's settings and usage. Below format.Versioning a bucket has neither.
func (e *Engine) BucketStatus(ctx context.Context, bucket string) (metadata.BucketStatus, error) {
	const op = "object.bucket_status"
	switch ok, err := e.hasVersioning(ctx); {
	case err != nil:
		return metadata.BucketStatus{}, err
	case !ok:
		b, err := e.bucket(ctx, bucket)
		if err != nil {
			return metadata.BucketStatus{}, err
		}
		return metadata.BucketStatus{Bucket: b.ID}, nil
	}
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
	if err := e.RequireVersioning(ctx, "this bucket setting"); err != nil {
		return err
	}
	_, err := e.command(ctx, bucket, &metadata.Command{Op: metadata.OpConfigure, Setting: setting, Settings: settings})
	return oerr.Wrap("object.configure_bucket", err)
}
