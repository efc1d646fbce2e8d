package s3

import (
	"context"

	"objstore/iam"
	"objstore/metadata"
	"objstore/object"
)

// Versions is an optional extension of Objects. Without it, versioning, object lock and tags answer 501.
type Versions interface {
	OpenVersion(ctx context.Context, bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*object.Object, error)
	DeleteVersion(ctx context.Context, req *object.DeleteRequest) (object.DeleteResult, error)
	ListVersions(ctx context.Context, req *object.ListVersionsRequest) (object.ListVersionsResult, error)
	UpdateVersion(ctx context.Context, req *object.UpdateRequest) (metadata.VersionID, error)
}

// BucketSettings is an optional extension of Buckets. Without it, changing a bucket's settings answers 501.
type BucketSettings interface {
	CreateLockedBucket(ctx context.Context, name, owner string) error
	BucketStatus(ctx context.Context, bucket string) (metadata.BucketStatus, error)
	ConfigureBucket(ctx context.Context, bucket string, setting metadata.Setting, settings metadata.BucketSettings) error
}

var (
	_ Versions       = (*object.Engine)(nil)
	_ BucketSettings = (*object.Engine)(nil)
)

// bucketStatus returns the settings of a bucket. With an engine that has none, they are zero.
func (q *request) bucketStatus() (metadata.BucketStatus, error) {
	if settings, ok := q.h.deps.Buckets.(BucketSettings); ok {
		return q.readStatus(q.ctx(), settings, q.bucket)
	}
	return metadata.BucketStatus{}, q.needBucket()
}

// configureBucket changes one setting of the request's bucket.
func (q *request) configureBucket(setting metadata.Setting, value metadata.BucketSettings) error {
	if settings, ok := q.h.deps.Buckets.(BucketSettings); ok {
		return settings.ConfigureBucket(q.ctx(), q.bucket, setting, value)
	}
	return q.notBuilt()
}

// authority returns Deps.Authority for an operation that cannot work without it.
func (q *request) authority() (*iam.Authority, error) {
	if q.h.deps.Authority == nil {
		return nil, q.notBuilt()
	}
	return q.h.deps.Authority, nil
}
