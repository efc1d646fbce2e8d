package admin

import (
	"context"
	"fmt"
	"time"

	"objstore/internal/base/plural"
	"objstore/internal/oerr"
)

// BucketList is the answer of GET /v1/buckets.
type BucketList struct {
	Buckets    []Bucket          `json:"buckets"`
	Unanswered []UnansweredGroup `json:"unanswered,omitempty"`
}

// Bucket describes a bucket.
type Bucket struct {
	Name    string        `json:"name"`
	ID      string        `json:"id,omitempty"` // It labels the bucket in metrics. Release 0.6 leaves it out.
	Created time.Time     `json:"created"`
	Owner   string        `json:"owner,omitempty"` // the user who created it; empty if that user was removed
	OwnerID string        `json:"owner_id"`
	Status  *BucketStatus `json:"status,omitempty"` // nil is unknown
	// PolicyWarnings has a line for each problem of the bucket's policy. A BucketList leaves it out.
	PolicyWarnings string `json:"policy_warnings,omitempty"`
	// Policy is the bucket's policy: "" is none, and nil is unknown. Only BucketsWithPolicies sets it.
	Policy *string `json:"policy,omitempty"`
}

// BucketStatus is a bucket's settings and usage.
type BucketStatus struct {
	Versioning       string `json:"versioning"` // off, enabled or suspended
	ObjectLock       bool   `json:"object_lock"`
	DefaultRetention string `json:"default_retention,omitempty"` // such as "governance, 30 days"
	Lifecycle        bool   `json:"lifecycle"`                   // the bucket has lifecycle rules

	BucketUsage

	// A BucketList leaves these out.
	PolicyBytes      int64  `json:"policy_bytes,omitempty"`      // of the policy and the CORS rules
	LifecycleWarning string `json:"lifecycle_warning,omitempty"` // about rules that probably expire nothing
}

// BucketUsage is a bucket's usage and quota, and the answer of GET /v1/bucket/usage. Sizes are before erasure coding.
type BucketUsage struct {
	QuotaBytes int64 `json:"quota_bytes"` // limit of Bytes + UploadBytes; 0 is none

	Usage         string `json:"usage"`    // UsageExact, UsageCounting or UsageUnavailable
	Objects       int64  `json:"objects"`  // keys with a current version
	Versions      int64  `json:"versions"` // current and noncurrent, without delete markers
	DeleteMarkers int64  `json:"delete_markers"`
	Bytes         int64  `json:"bytes"`        // of all versions
	UploadBytes   int64  `json:"upload_bytes"` // of unfinished multipart uploads

	Uploads UploadCount `json:"uploads,omitzero"` // A BucketList leaves it out.
}

// UploadCount is a number of unfinished multipart uploads. The zero value means that it is unknown.
type UploadCount struct {
	Count int  `json:"count"`
	Exact bool `json:"exact"` // Otherwise Count is a lower bound.
}

// Describe adds the count to the uploads' size, as in "128 MiB in 3 uploads".
func (c UploadCount) Describe(size string) string {
	switch {
	case c.Count == 0:
		return size
	case !c.Exact:
		return size + " in at least " + plural.Count(c.Count, "upload")
	}
	return size + " in " + plural.Count(c.Count, "upload")
}

// The values of BucketUsage.Usage.
const (
	UsageExact       = "exact"
	UsageCounting    = "counting"    // the numbers are lower bounds
	UsageUnavailable = "unavailable" // the node has no counts
)

// Buckets returns every bucket with its settings and usage.
func (c *Client) Buckets(ctx context.Context) (BucketList, error) {
	var v BucketList
	return v, c.call(ctx, "GET", "/v1/buckets", "", &v)
}

// Bucket returns one bucket with its settings and usage.
func (c *Client) Bucket(ctx context.Context, name string) (Bucket, error) {
	var v Bucket
	return v, c.call(ctx, "GET", "/v1/bucket", nameQuery(name), &v)
}

// BucketUsage returns one bucket's usage and quota. Unlike Bucket, it needs only the right to list that whole bucket.
func (c *Client) BucketUsage(ctx context.Context, name string) (BucketUsage, error) {
	var v BucketUsage
	return v, c.call(ctx, "GET", "/v1/bucket/usage", nameQuery(name), &v)
}

// SetQuota limits a bucket's size in bytes. Zero removes the limit.
func (c *Client) SetQuota(ctx context.Context, name string, bytes int64) error {
	return c.call(ctx, "PUT", "/v1/bucket/quota", fmt.Sprintf("bytes=%d&%s", bytes, nameQuery(name)), new(done))
}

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

// BucketsWithPolicies is Buckets, and also sets each Policy that the caller may read. That costs one
// more request for each bucket that has a policy.
func (c *Client) BucketsWithPolicies(ctx context.Context) (BucketList, error) {
	var list BucketList
	if err := c.call(ctx, "GET", "/v1/buckets", "policy=true", &list); err != nil {
		return list, err
	}
	for i, listed := range list.Buckets {
		if listed.Policy != nil || listed.Status == nil {
			continue
		}
		var b Bucket
		switch err := c.call(ctx, "GET", "/v1/bucket", nameQuery(listed.Name)+"&policy=true", &b); {
		case oerr.Is(err, oerr.NoSuchBucket):
			b.Policy = new("")
		case err != nil:
			return list, err
		}
		list.Buckets[i].Policy = b.Policy
	}
	return list, nil
}
