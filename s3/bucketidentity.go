package s3

import "objstore/internal/edge/bucketid"

// setBucketIdentity answers a HeadBucket of another cluster's replication.
func (q *request) setBucketIdentity() error {
	if q.r.Header[bucketid.Header] == nil || q.anonymous() {
		return nil
	}
	identity, err := q.h.deps.Engine.BucketIdentity(q.ctx(), q.bucket)
	if err == nil {
		q.w.set(bucketid.Header, identity)
	}
	return err
}
