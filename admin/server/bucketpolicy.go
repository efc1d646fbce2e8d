package server

import (
	"context"

	"objstore/internal/oerr"
)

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
	if policyOf == nil {
		return b, err
	}
	switch err := c.caller.Permit.AuthorizeCreation("s3:GetBucketPolicy", b.Name); {
	case err == nil:
		b.Policy = new(policyOf(b.Name))
	case !oerr.Is(err, oerr.PermissionDenied):
		return nil, err
	}
	return b, nil
}
