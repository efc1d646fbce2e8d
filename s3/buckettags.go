package s3

import (
	"slices"

	"objstore/internal/edge/bucketpin"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// newBucketTags validates and authorizes the tags in the body of CreateBucket, which has been read.
func (q *request) newBucketTags() ([]metadata.Pair, error) {
	sets := q.creation.Tags
	if len(sets) == 0 {
		return nil, nil
	}
	if len(sets) > 1 || len(sets[0].Other) > 0 {
		return nil, apierr.Errorf(apierr.MalformedXML,
			"CreateBucketConfiguration may have one Tags element, which holds only Tag elements.")
	}
	tags, err := (&taggingXML{Sets: sets}).tags(metadata.MaxBucketTags)
	if err != nil || len(tags) == 0 {
		return nil, err
	}
	return tags, q.require(q.ownPermission("s3:PutBucketTagging"))
}

// tagNewBucket is the second step of CreateBucket. If it fails, the bucket stays without tags, so a
// repeated request may still add them. It does not replace the tags of a bucket that existed.
func (q *request) tagNewBucket(tags []metadata.Pair) error {
	status, err := q.bucketStatus()
	if err != nil {
		return err
	}
	// The name may have passed to another user since the first step.
	bucketpin.Pin(q.ctx(), q.bucket, status.Bucket)
	switch owner, err := q.ownerID(q.bucket); {
	case err != nil:
		return err
	case owner != q.callerID():
		return apierr.New(apierr.BucketAlreadyExists)
	case len(status.Settings.Tags) > 0 && !slices.Equal(status.Settings.Tags, tags):
		return apierr.Errorf(apierr.BucketAlreadyOwnedByYou,
			"You already own this bucket, and it has other tags. Use PutBucketTagging.")
	}
	return q.configureBucket(metadata.SetTags, metadata.BucketSettings{Tags: tags})
}
