package admin

import (
	"context"

	"objstore/internal/oerr"
)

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
