package iam

import "context"

// BucketPolicies returns a function that looks up a bucket's policy as of this call. It returns ""
// if the bucket has none, or does not exist.
func (a *Authority) BucketPolicies(ctx context.Context) (func(bucket string) string, error) {
	v, err := a.current(ctx)
	if err != nil {
		return nil, err
	}
	return func(name string) string {
		if b := bucketIn(v, name); b != nil {
			return accessOf(v, b).Policy
		}
		return ""
	}, nil
}
