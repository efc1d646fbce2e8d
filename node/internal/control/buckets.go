package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/bucket/lifecycle"
	"objstore/cluster"
	"objstore/iam"
	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

// groupTimeout bounds the wait for the metadata groups, so that one that is down does not fail the whole list.
const groupTimeout = 8 * time.Second

// maxCountedBuckets is the number of buckets whose unfinished uploads one status counts.
const maxCountedBuckets = 16

// bucketBytes is the memory of one bucket in a list, or in a page of a metadata group.
const bucketBytes = 384

// Buckets returns every bucket, with one query for each metadata group and page.
func (s *Service) Buckets(ctx context.Context) (admin.BucketList, error) {
	list := admin.BucketList{Buckets: []admin.Bucket{}}
	view, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return list, err
	}
	if err := server.Reserve(ctx, len(view.Buckets)*bucketBytes+pagesBytes(view)); err != nil {
		return list, err
	}
	list.Buckets = slices.Grow(list.Buckets, len(view.Buckets))
	statuses, unanswered := s.surveyBuckets(ctx, view)
	list.Unanswered = unanswered
	for _, b := range view.Buckets {
		if b.State == cluster.BucketCreating {
			continue
		}
		bucket := s.describeBucket(b.ID, object.BucketInfo{Name: b.Name, Created: b.Created, Owner: b.Owner})
		bucket.Status = statuses[b.ID]
		list.Buckets = append(list.Buckets, bucket)
	}
	slices.SortFunc(list.Buckets, func(a, b admin.Bucket) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// surveyBuckets asks all groups that have buckets at once.
func (s *Service) surveyBuckets(ctx context.Context, view *cluster.View) (map[ident.ID]*admin.BucketStatus, []admin.UnansweredGroup) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	used := map[ident.Group]bool{}
	for _, b := range view.Buckets {
		for _, span := range b.Spans {
			used[span.Group] = true
		}
	}
	groups := slices.Sorted(maps.Keys(used))
	statuses, errs := make(map[ident.ID]*admin.BucketStatus, len(view.Buckets)), make([]error, len(groups))
	var mu sync.Mutex
	parallel.For(len(groups), len(groups), func(i int) {
		errs[i] = s.eachBucket(ctx, groups[i], func(b *metadata.BucketStatus) {
			mu.Lock()
			defer mu.Unlock()
			statuses[b.Bucket] = describeStatus(b)
		})
	})
	var unanswered []admin.UnansweredGroup
	for i, g := range groups {
		if errs[i] != nil {
			unanswered = append(unanswered, admin.UnansweredGroup{Group: uint32(g), Error: oerr.Message(errs[i])})
		}
	}
	return statuses, unanswered
}

// eachBucket visits the buckets of a group. It holds one page at a time.
func (s *Service) eachBucket(ctx context.Context, g ident.Group, visit func(*metadata.BucketStatus)) error {
	for after := ""; ctx.Err() == nil; {
		page, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryBuckets, After: after, Max: metadata.MaxListKeys})
		if err != nil {
			return err
		}
		for i := range page.Buckets {
			visit(&page.Buckets[i])
		}
		after = page.Next
		if !page.Truncated {
			return nil
		}
	}
	return ctx.Err()
}

// pagesBytes is the memory of eachBucket for all groups at once.
func pagesBytes(v *cluster.View) int {
	return min(len(v.Buckets), len(v.Groups)*metadata.MaxListKeys) * bucketBytes
}

// Bucket returns one bucket.
func (s *Service) Bucket(ctx context.Context, name string) (admin.Bucket, error) {
	view, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return admin.Bucket{}, err
	}
	info, err := s.deps.Engine.HeadBucket(ctx, name)
	if err != nil {
		return admin.Bucket{}, err
	}
	status, err := s.deps.Engine.BucketStatus(ctx, name)
	if err != nil {
		return admin.Bucket{}, err
	}
	bucket := s.describeBucket(status.Bucket, info)
	bucket.PolicyWarnings = strings.Join(iam.BucketWarnings(view, name), "\n")
	bucket.Status = describeStatus(&status)
	bucket.Status.Uploads = s.countUploads(ctx, name)
	bucket.Status.LifecycleWarning = lifecycleWarning(status.Settings.Lifecycle)
	if access := view.Access[status.Bucket]; access != nil {
		bucket.Status.PolicyBytes = int64(len(access.Policy) + len(access.CORS))
	}
	return bucket, nil
}

// countUploads counts the unfinished uploads of buckets. No row holds that number, so it reads one
// page of each bucket's uploads, for a limited time.
func (s *Service) countUploads(ctx context.Context, buckets ...string) admin.UploadCount {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	total := admin.UploadCount{Exact: len(buckets) <= maxCountedBuckets}
	for _, name := range buckets[:min(len(buckets), maxCountedBuckets)] {
		page, err := s.deps.Engine.ListUploads(ctx, &object.ListUploadsRequest{Bucket: name, Max: metadata.MaxListKeys})
		total.Count += len(page.Uploads)
		total.Exact = total.Exact && err == nil && !page.Truncated
	}
	return total
}

// lifecycleWarning returns the first warning about stored rules, and counts the others.
func lifecycleWarning(stored []byte) string {
	if len(stored) == 0 {
		return ""
	}
	config, err := lifecycle.Decode(stored)
	if err != nil {
		return err.Error()
	}
	warnings := config.Warnings()
	if len(warnings) > 1 {
		return fmt.Sprintf("%s (the first of %d such rules)", warnings[0], len(warnings))
	}
	return strings.Join(warnings, "")
}

// SetQuota limits a bucket's size in bytes. Zero removes the limit.
func (s *Service) SetQuota(ctx context.Context, name string, bytes int64) error {
	return s.deps.Engine.ConfigureBucket(ctx, name, metadata.SetQuota, metadata.BucketSettings{QuotaBytes: bytes})
}

func (s *Service) describeBucket(id ident.ID, b object.BucketInfo) admin.Bucket {
	return admin.Bucket{Name: b.Name, ID: id.String(), Created: time.UnixMilli(b.Created).UTC(),
		Owner: s.deps.UserName(b.Owner), OwnerID: b.Owner}
}

func describeStatus(s *metadata.BucketStatus) *admin.BucketStatus {
	u := s.Usage
	out := &admin.BucketStatus{Versioning: "off", ObjectLock: s.Settings.Lock.Enabled, DefaultRetention: describeRetention(s.Settings.Lock),
		Lifecycle: s.LifecycleID != ident.ID{}, QuotaBytes: s.Settings.QuotaBytes, Usage: admin.UsageExact,
		Objects: u.Objects, Versions: u.Versions, DeleteMarkers: u.DeleteMarkers, Bytes: u.Bytes, UploadBytes: u.UploadBytes}
	switch s.Settings.Versioning {
	case metadata.VersioningEnabled:
		out.Versioning = "enabled"
	case metadata.VersioningSuspended:
		out.Versioning = "suspended"
	}
	if !u.Complete {
		out.Usage = admin.UsageCounting
	}
	return out
}

func describeRetention(lock metadata.LockConfig) string {
	if lock.Mode == metadata.NoRetention {
		return ""
	}
	mode := "governance"
	count := lock.Days
	unit := "day"
	if lock.Mode == metadata.Compliance {
		mode = "compliance"
	}
	if lock.Years > 0 {
		count, unit = lock.Years, "year"
	}
	if count > 1 {
		unit += "s"
	}
	return fmt.Sprintf("%s, %d %s", mode, count, unit)
}
