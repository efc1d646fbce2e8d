package iam

import (
	"context"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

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

	NoOwnershipControls bool // they were deleted, which changes no right
}

// MaxCORS is the size limit of a bucket's stored CORS rules in bytes.
const MaxCORS = cluster.MaxCORSBytes

// Bucket returns a bucket's access settings as of the call, which costs a read of group 0. The error may be NoSuchBucket.
func (a *Authority) Bucket(ctx context.Context, name string) (*BucketAccess, error) {
	v, b, err := a.currentBucket(ctx, name)
	if err != nil {
		return nil, err
	}
	return accessOf(v, b), nil
}

// CachedBucket is Bucket from this node's copy. It never blocks, and returns nil if the copy has no such bucket.
func (a *Authority) CachedBucket(name string) *BucketAccess {
	v := a.cfg.Source.View()
	if b := bucketIn(v, name); b != nil {
		return accessOf(v, b)
	}
	return nil
}

// CachedBucketID returns a bucket's ID from this node's copy, or zero. It never blocks or allocates.
func (a *Authority) CachedBucketID(name string) ident.ID {
	if b := bucketIn(a.cfg.Source.View(), name); b != nil {
		return b.ID
	}
	return ident.ID{}
}

// SetBucketPolicy stores a bucket policy, or removes it if document is empty. A document that admitPolicy refuses is
// InvalidArgument. A public one is PermissionDenied if the bucket blocks public policies.
func (a *Authority) SetBucketPolicy(ctx context.Context, bucket, document string) error {
	return a.setAccess(ctx, cluster.OpSetBucketPolicy, bucket, &cluster.IAMChange{Document: cluster.Bytes(document)})
}

// SetPublicAccessBlock stores a bucket's public access block, or removes it if block is nil.
func (a *Authority) SetPublicAccessBlock(ctx context.Context, bucket string, block *PublicAccessBlock) error {
	change := new(cluster.IAMChange)
	if block != nil {
		change.Block = new(cluster.PublicAccessBlock(*block))
	}
	return a.setAccess(ctx, cluster.OpSetPublicAccessBlock, bucket, change)
}

// SetCORS stores a bucket's CORS rules, or removes them if rules is empty.
func (a *Authority) SetCORS(ctx context.Context, bucket, rules string) error {
	if len(rules) > MaxCORS {
		return oerr.Errorf("iam.set_cors", oerr.InvalidArgument, "the CORS rules have %d bytes, but the limit is %d", len(rules), MaxCORS)
	}
	return a.setAccess(ctx, cluster.OpSetCORS, bucket, &cluster.IAMChange{Document: cluster.Bytes(rules)})
}

// HasCORS reports whether this node's copy has CORS rules for a bucket. It neither blocks nor allocates.
func (a *Authority) HasCORS(bucket string) bool {
	v := a.cfg.Source.View()
	b := bucketIn(v, bucket)
	return b != nil && v.Access[b.ID] != nil && v.Access[b.ID].CORS != ""
}

// SetOwnershipControls records whether a bucket has ownership controls. A new bucket has them.
func (a *Authority) SetOwnershipControls(ctx context.Context, bucket string, present bool) error {
	v, b, err := a.currentBucket(ctx, bucket)
	if err != nil || accessOf(v, b).NoOwnershipControls != present {
		return err
	}
	return a.setAccess(ctx, cluster.OpSetOwnership, bucket, &cluster.IAMChange{Disabled: new(!present)})
}

// setAccess changes the bucket that the name means in this node's copy, because that is the one the caller was authorized
// for. If the name has been reused since, the result is NoSuchBucket.
func (a *Authority) setAccess(ctx context.Context, op cluster.Op, bucket string, change *cluster.IAMChange) error {
	var err error
	b := bucketIn(a.cfg.Source.View(), bucket)
	if b == nil {
		if _, b, err = a.currentBucket(ctx, bucket); err != nil {
			return err
		}
	}
	if err := bucketpin.Check(ctx, bucket, b.ID); err != nil {
		return err
	}
	if op == cluster.OpSetBucketPolicy && change.Document != "" {
		p, err := a.admitPolicy(ctx, string(change.Document), policy.Bucket, bucket)
		if err != nil {
			return err
		}
		change.Public = p.Public()
	}
	change.ByRoot = ctx.Value(rootKey{}) != nil
	err = a.exec(ctx, &cluster.Command{Op: op, Bucket: b.Name, BucketID: b.ID, IAM: change})
	if oerr.Is(err, oerr.InvalidArgument) { // the document is valid, so there is no room for it
		return oerr.E("iam.set_access", oerr.LimitExceeded, err)
	}
	return err
}

// bucketIn returns a bucket that clients can see, or nil.
func bucketIn(v *cluster.View, name string) *cluster.Bucket {
	if b := v.Buckets[name]; b != nil && b.State != cluster.BucketCreating {
		return b
	}
	return nil
}

func (a *Authority) currentBucket(ctx context.Context, name string) (*cluster.View, *cluster.Bucket, error) {
	v, err := a.current(ctx)
	if err != nil {
		return nil, nil, err
	}
	b := bucketIn(v, name)
	if b == nil {
		return nil, nil, oerr.Errorf("iam.bucket", oerr.NoSuchBucket, "there is no bucket %.80q", name)
	}
	return v, b, bucketpin.Check(ctx, name, b.ID)
}

func accessOf(v *cluster.View, b *cluster.Bucket) *BucketAccess {
	access := &BucketAccess{Owner: ownerOf(b)}
	if row := v.Access[b.ID]; row != nil {
		access.Policy = string(row.Policy)
		access.Public = row.Public
		access.CORS = string(row.CORS)
		access.Block = (*PublicAccessBlock)(row.Block)
		access.NoOwnershipControls = row.NoOwnershipControls
	}
	return access
}

// ownerOf returns the canonical ID of a bucket's owner. Any other text stands for root, which was once the only user.
func ownerOf(b *cluster.Bucket) string {
	if len(b.Owner) != len(RootID) {
		return RootID
	}
	return b.Owner
}
