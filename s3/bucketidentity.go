package s3

import (
	"context"

	"objstore/internal/edge/bucketid"
	"objstore/object"
)

type identifiedBuckets interface {
	BucketIdentity(ctx context.Context, bucket string) (string, error)
}

var _ identifiedBuckets = (*object.Engine)(nil)

// setBucketIdentity answers a HeadBucket of another cluster's replication.
func (q *request) setBucketIdentity() error {
	buckets, ok := q.h.deps.Buckets.(identifiedBuckets)
	if !ok || q.r.Header[bucketid.Header] == nil || q.anonymous() {
		return nil
	}
	identity, err := buckets.BucketIdentity(q.ctx(), q.bucket)
	if err == nil {
		q.w.set(bucketid.Header, identity)
	}
	return err
}
