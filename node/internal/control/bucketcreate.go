package control

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/iam"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const opCreateBucket = "node.create_bucket"

// CreateBucket creates a bucket and then applies its settings. A call that fails in between can be repeated, because an empty bucket
// of the same owner gets the settings too. A bucket in use never changes: versioning cannot be undone, and a quota stops writes.
func (s *Service) CreateBucket(ctx context.Context, name string, req admin.BucketRequest) (result admin.NewBucket, err error) {
	owner, err := s.userID(ctx, req.Owner)
	if err != nil {
		return result, err
	}
	create := s.deps.Engine.CreateBucket
	if req.ObjectLock {
		create = s.deps.Engine.CreateLockedBucket
	}
	err = create(ctx, name, owner)
	result.Existed = oerr.Is(err, oerr.BucketExists)
	if err != nil && !result.Existed {
		return result, err
	}
	if result.Bucket, err = s.Bucket(ctx, name); err != nil {
		return result, err
	}
	versioning := req.Versioning && result.Status.Versioning != "enabled"
	quota := req.QuotaBytes > 0 && result.Status.QuotaBytes != req.QuotaBytes
	if difference := unchangeable(result.Bucket, owner, req.ObjectLock, versioning, quota); result.Existed && difference != "" {
		return result, oerr.Errorf(opCreateBucket, oerr.Conflict, "bucket %s exists and %s", name, difference)
	}
	if versioning {
		err = s.deps.Engine.ConfigureBucket(ctx, name, metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled})
	}
	if quota && err == nil {
		err = s.SetQuota(ctx, name, req.QuotaBytes)
	}
	if err != nil {
		return result, oerr.Errorf(opCreateBucket, oerr.OutcomeUnknown, "bucket %s exists, but may lack its settings: %s", name, oerr.Message(err))
	}
	result.Bucket, err = s.Bucket(ctx, name)
	return result, err
}

// unchangeable says why an existing bucket cannot become the requested one, or returns "".
func unchangeable(b admin.Bucket, owner string, wantsLock, changesVersioning, changesQuota bool) string {
	st := b.Status
	inUse := st.Usage != admin.UsageExact || st.Versions+st.DeleteMarkers+st.UploadBytes > 0
	switch {
	case b.OwnerID != owner:
		return fmt.Sprintf("belongs to %s; choose another name", cmp.Or(b.Owner, "a removed user"))
	case wantsLock && !st.ObjectLock:
		return "has no object lock; an S3 client can add that with PutObjectLockConfiguration"
	case inUse && changesVersioning:
		return "is in use without versioning; an S3 client can enable that with PutBucketVersioning"
	case inUse && changesQuota:
		return "is in use without that quota; set it with: objstore admin bucket quota " + b.Name + " SIZE"
	}
	return ""
}

// userID returns the canonical ID of a user, who may be root.
func (s *Service) userID(ctx context.Context, name string) (string, error) {
	if strings.EqualFold(name, iam.RootName) {
		return iam.RootID, nil
	}
	view, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return "", err
	}
	if user := view.Users[cluster.FoldName(name)]; user != nil {
		return user.ID, nil
	}
	return "", oerr.Errorf(opCreateBucket, oerr.NoSuchEntity, "no such user: %.64q; see objstore admin user list", name)
}
