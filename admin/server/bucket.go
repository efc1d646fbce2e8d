package server

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"objstore/admin"
	"objstore/internal/ident"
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

// createBucket has the action of the one setting that only the admin API offers. A new action would have widened stored
// policies such as admin:Create*, and would have let a caller pass by a Deny of s3:CreateBucket.
func (a *api) createBucket(ctx context.Context, c *call) (any, error) {
	name := c.target("bucket")
	var req admin.BucketRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	req.Owner = cmp.Or(req.Owner, c.caller.User)
	req.Versioning = req.Versioning || req.ObjectLock
	c.detail = fmt.Sprintf("create owner=%.64q versioning=%t object_lock=%t quota=%d", req.Owner, req.Versioning, req.ObjectLock, req.QuotaBytes)
	if req.QuotaBytes < 0 {
		return nil, oerr.Errorf("admin.bucket", oerr.InvalidArgument, "quota_bytes: invalid value %d; use a size, or leave it out", req.QuotaBytes)
	}
	if err := authorizeCreation(c.caller, name, req); err != nil {
		return nil, err
	}
	return a.node.CreateBucket(ctx, name, req)
}

// authorizeCreation requires the rights that the same steps need on the S3 port. Choosing an owner gives that user rights.
func authorizeCreation(caller Caller, name string, req admin.BucketRequest) error {
	for _, need := range []struct {
		applies        bool
		action, bucket string
	}{
		{true, "s3:CreateBucket", name},
		{req.Versioning, "s3:PutBucketVersioning", name},
		{req.ObjectLock, "s3:PutBucketObjectLockConfiguration", name},
		{!strings.EqualFold(req.Owner, caller.User), "admin:UpdateUser", ""},
	} {
		if !need.applies {
			continue
		}
		if err := caller.Permit.AuthorizeCreation(need.action, need.bucket); err != nil {
			return err
		}
	}
	return nil
}

// PolicyFinder looks up the policies of buckets.
type PolicyFinder interface {
	// BucketPolicies returns a function that gives a bucket's policy, or "" if it has none.
	BucketPolicies(ctx context.Context) (func(bucket string) string, error)
}

// requestedPolicies returns nil unless the call asks for policies.
func (a *api) requestedPolicies(ctx context.Context, c *call) (func(bucket string) string, error) {
	requested, err := c.flag("policy")
	if !requested {
		return nil, err
	}
	return a.node.BucketPolicies(ctx)
}

// buckets only marks the buckets that have no policy, because all documents may add up to 32 MiB.
func (a *api) buckets(ctx context.Context, c *call) (any, error) {
	list, err := a.node.Buckets(ctx)
	if err != nil {
		return nil, err
	}
	policyOf, err := a.requestedPolicies(ctx, c)
	for i, b := range list.Buckets {
		if policyOf != nil && policyOf(b.Name) == "" {
			list.Buckets[i].Policy = new("")
		}
	}
	return list, err
}

// bucket shows a policy only to a caller who may read it on the S3 port.
func (a *api) bucket(ctx context.Context, c *call) (any, error) {
	b, err := a.node.Bucket(ctx, c.target("bucket"))
	if err != nil {
		return nil, err
	}
	policyOf, err := a.requestedPolicies(ctx, c)
	if err != nil || (policyOf == nil && (b.PolicyWarnings == "" || c.caller.Root)) {
		return b, err
	}
	switch err := c.caller.Permit.AuthorizeCreation("s3:GetBucketPolicy", b.Name); {
	case err == nil && policyOf != nil:
		b.Policy = new(policyOf(b.Name))
	case oerr.Is(err, oerr.PermissionDenied) && b.PolicyWarnings != "": // They quote the policy, which names folders and users.
		b.PolicyWarnings = "the policy has warnings; to see them, you need s3:GetBucketPolicy"
	case err != nil && !oerr.Is(err, oerr.PermissionDenied):
		return nil, err
	}
	return b, nil
}

// bucketUsage reveals nothing else of the bucket. The name may have passed to another bucket since
// the call was authorized, so it asks again about the one that it has read.
func (a *api) bucketUsage(ctx context.Context, c *call) (any, error) {
	b, err := a.node.Bucket(ctx, c.target("bucket"))
	if err != nil {
		return nil, err
	}
	if id, _ := ident.Parse(b.ID); b.Status == nil || !c.caller.Permit.MayList(b.Name, id, "", nil) { // No bucket has the zero ID.
		return nil, oerr.Errorf("admin.bucket", oerr.Unavailable, "the bucket or your rights have just changed; try again")
	}
	return b.Status.BucketUsage, nil
}
