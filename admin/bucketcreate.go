package admin

import "context"

// BucketRequest is the body of POST /v1/bucket.
type BucketRequest struct {
	Owner      string `json:"owner,omitempty"` // a user's name; empty is the caller
	Versioning bool   `json:"versioning,omitempty"`
	ObjectLock bool   `json:"object_lock,omitempty"` // includes versioning
	QuotaBytes int64  `json:"quota_bytes,omitempty"` // 0 leaves it to the owner's limits
}

// NewBucket is the answer of POST /v1/bucket.
type NewBucket struct {
	Bucket
	Existed bool `json:"existed"`
}

// CreateBucket creates a bucket. It may be repeated, and then completes the settings of a bucket that is still empty. The error is a
// Conflict if the bucket has another owner, or settings that this call does not change.
func (c *Client) CreateBucket(ctx context.Context, name string, req BucketRequest) (NewBucket, error) {
	return changeWith[NewBucket](ctx, c, "POST", "/v1/bucket", name, req)
}
