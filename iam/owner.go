package iam

import (
	"context"

	"objstore/cluster"
	"objstore/iam/iamapi"
)

type rootKey struct{}

// OnBehalfOf says who changes a bucket's policy or CORS rules. Root's changes may exceed the limit
// of the bucket's owner, and use the room that is reserved for root. who may be nil.
func OnBehalfOf(ctx context.Context, who *Identity) context.Context {
	if who == nil || !who.Root {
		return ctx
	}
	return context.WithValue(ctx, rootKey{}, true)
}

func ownershipOf(v *cluster.View, u *cluster.User) iamapi.Ownership {
	limits, _ := v.LimitsOf(u.ID)
	use := v.Owned[u.ID]
	return iamapi.Ownership{Buckets: use.Buckets, PolicyBytes: use.AccessBytes,
		MaxBuckets: limits.Buckets, MaxPolicyBytes: limits.AccessBytes, BucketQuota: limits.BucketQuota}
}
