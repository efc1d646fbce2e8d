package iam

import (
	"context"
	"slices"
	"strings"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/base/plural"
	"objstore/internal/oerr"
)

// maxAcceptedBytes bounds the patterns that are compared with buckets' names.
const maxAcceptedBytes = 8 << 10

// CheckNewUser refuses a name to which a bucket's policy already gives rights. They were probably
// meant for a removed user of that name. accept has patterns of the buckets to leave out.
func (a *Authority) CheckNewUser(ctx context.Context, name string, accept []string) error {
	v, err := a.current(ctx)
	if err != nil {
		return err
	}
	if len(strings.Join(accept, ",")) > maxAcceptedBytes {
		return oerr.Errorf("iam.create_user", oerr.InvalidArgument, "the accepted buckets take more than %d bytes: use * in their names", maxAcceptedBytes)
	}
	name = foldName(name)
	if name == "" || v.Users[name] != nil { // creating it fails with a better reason
		return nil
	}
	var buckets []string
	for bucket, b := range v.Buckets {
		if !favors(v, b, name) {
			continue
		}
		accepted := slices.ContainsFunc(accept, func(pattern string) bool { return policy.Like(pattern, bucket) })
		if !accepted {
			buckets = append(buckets, bucket)
		}
	}
	slices.Sort(buckets)
	if len(buckets) == 0 {
		return nil
	}
	const shown = 10
	return oerr.Errorf("iam.create_user", oerr.Conflict, "the name %.64q already has rights in the bucket policy of %s, "+
		"perhaps for a removed user: take the name out of the policy, choose another, or pass --accept-bucket %s to give the new user those rights",
		name, plural.First(buckets, shown), buckets[0])
}

// favors parses only the policies whose text may have the name, because there can be thousands.
func favors(v *cluster.View, b *cluster.Bucket, name string) bool {
	document := accessOf(v, b).Policy
	if !strings.Contains(strings.ToLower(document), name) && !strings.Contains(document, `\u`) {
		return false
	}
	p, err := policy.Parse([]byte(document), policy.Bucket, b.Name)
	return err == nil && p.Favors(name) // a policy that cannot be read allows nothing
}
