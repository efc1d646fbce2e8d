package copier

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/edge/bucketid"
)

// settings are what a Replicator has read about its buckets.
type settings struct {
	src, dst Bucket
	rules    WriteRules
	peer     bucketid.Identity
	identity string // see Replicator.Identity
	loaded   time.Time
	suspect  atomic.Bool // a failure may mean that they have changed
	encrypts atomic.Bool // the destination has shown that it does not ignore encryption
}

var errUnversioned = Permanentf("versioning is not enabled on the destination's bucket; enable it there")

func loadDestination(ctx context.Context, store *Store, bucket string) (*settings, error) {
	s := &settings{dst: Bucket{Store: store, Bucket: bucket}}
	versioning, lock, err := s.dst.Load(ctx)
	switch {
	case err != nil:
		return nil, needs(err, "s3:GetBucketVersioning and s3:GetBucketObjectLockConfiguration")
	case versioning.Child("Status").Text != Enabled:
		return nil, errUnversioned
	case versioning.Child("ExcludedPrefixes").Fingerprint() != "":
		return nil, Permanentf("the destination's bucket excludes prefixes from versioning; remove the exclusions")
	}
	var encryption Element
	if err := store.Decode(ctx, s.dst.Self(), "encryption", &encryption); err != nil {
		return nil, needs(err, "s3:GetEncryptionConfiguration")
	}
	described, err := store.describe(ctx, bucket)
	if err != nil {
		return nil, needs(err, "s3:ListBucket")
	}
	times := described.Get(statedProbeHeader)
	s.peer = bucketid.Parse(described.Get(bucketid.Header))
	s.dst.otherVendor = times == ""
	s.rules = WriteRules{KeepTimes: times == "allowed", AllChecksums: times == "allowed" || times == "denied",
		DefaultRetention: lock.Child("Rule").Children != nil, DefaultEncryption: DefaultOf(encryption)}
	s.identity, err = store.bucketIdentity(ctx, bucket, described, unanswered)
	return s, err
}
