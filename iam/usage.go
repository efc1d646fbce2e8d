package iam

import (
	"context"

	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// AuthorizeUsage decides whether a caller without admin:GetBucket may see a bucket's usage and quota.
//
// That action has no resource, so allowing it would reveal every team's buckets. But whoever may list a
// whole bucket could add up its objects anyway. So a signed-in caller may see the usage if a listing
// without a prefix is allowed, and nothing denies admin:GetBucket. keys must have no s3:prefix.
//
// Every denial has the same text, which tells nothing about the bucket or its policy.
func (a *Authority) AuthorizeUsage(ctx context.Context, who *Identity, bucket string, keys policy.Context) error {
	denied := oerr.Errorf("iam.authorize", oerr.PermissionDenied,
		"to see a bucket's usage, you need admin:GetBucket, or s3:ListBucket for the whole bucket and no Deny of admin:GetBucket")
	if who == nil || bucket == "" {
		return denied
	}
	err := a.Authorize(ctx, who, &Request{Action: "s3:ListBucket", Bucket: bucket, Context: keys})
	if err == nil {
		err = a.Authorize(ctx, who, &Request{Action: "admin:GetBucket", Context: keys, Implied: true})
	}
	if oerr.Is(err, oerr.PermissionDenied) {
		return denied
	}
	return err
}
