package server

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"objstore/admin"
	"objstore/internal/oerr"
)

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
