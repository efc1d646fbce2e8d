package iam

import "context"

// PublicAccessBlock is a bucket's public access block. The two ACL fields are only stored, because ACLs are disabled.
type PublicAccessBlock struct {
	BlockPublicACLs, IgnorePublicACLs, BlockPublicPolicy, RestrictPublicBuckets bool
}

// BucketAccess holds the bucket settings that every node needs without a metadata query. It is shared: do not change it.
type BucketAccess struct {
	Owner  string             // canonical ID of the bucket's creator
	Policy string             // the document as it was given; "" is none
	Public bool               // Policy is public
	Block  *PublicAccessBlock // nil is none
	CORS   string             // the rules, which this package does not read; "" is none
}

// MaxCORS is the size limit of a bucket's stored CORS rules in bytes.
const MaxCORS = 64 << 10

// Bucket returns a bucket's access settings as of the call, which costs a read of group 0. The error may be NoSuchBucket.
func (a *Authority) Bucket(ctx context.Context, name string) (*BucketAccess, error) {
	return nil, notBuilt()
}

// CachedBucket is Bucket from this node's copy. It never blocks, and returns nil if the copy has no such bucket.
func (a *Authority) CachedBucket(name string) *BucketAccess { return nil }

// SetBucketPolicy stores a bucket policy, or removes it if document is empty. A document that policy.Parse refuses is
// InvalidArgument. A public one is PermissionDenied if the bucket blocks public policies.
func (a *Authority) SetBucketPolicy(ctx context.Context, bucket, document string) error {
	return notBuilt()
}

// SetPublicAccessBlock stores a bucket's public access block, or removes it if block is nil.
func (a *Authority) SetPublicAccessBlock(ctx context.Context, bucket string, block *PublicAccessBlock) error {
	return notBuilt()
}

// SetCORS stores a bucket's CORS rules, or removes them if rules is empty.
func (a *Authority) SetCORS(ctx context.Context, bucket, rules string) error { return notBuilt() }
