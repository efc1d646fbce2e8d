package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	objectTimeout    = 25 * time.Second
	shardReportBytes = 320 // the memory of an admin.ShardReport and its texts
)

// Object implements server.ObjectInspector: every shard of the current version is read on its drive, and repair of what is found
// missing or corrupt is queued.
func (s *Service) Object(ctx context.Context, bucket, key string) (admin.ObjectReport, error) {
	return s.inspect(ctx, bucket, &metadata.Query{Op: metadata.QueryGet, Key: key})
}

// ObjectVersion implements server.ObjectInspector.
func (s *Service) ObjectVersion(ctx context.Context, bucket, key, versionID string) (admin.ObjectReport, error) {
	id, err := metadata.ParseVersionID(versionID)
	if err != nil {
		return admin.ObjectReport{}, err
	}
	return s.inspect(ctx, bucket, &metadata.Query{Op: metadata.QueryGetVersion, Key: key, Target: id})
}

// inspect reports on the version that a query returns.
func (s *Service) inspect(ctx context.Context, bucket string, q *metadata.Query) (admin.ObjectReport, error) {
	ctx, cancel := context.WithTimeout(ctx, objectTimeout)
	defer cancel()
	key := q.Key
	a, err := s.deps.Router.Query(ctx, bucket, q)
	if err != nil {
		return admin.ObjectReport{}, err
	}
	if a.Version == nil {
		return admin.ObjectReport{}, oerr.Errorf("admin.object", oerr.NoSuchKey, "no object %q in bucket %s", key, bucket)
	}
	if a.Version.DeleteMarker {
		return admin.ObjectReport{}, oerr.Errorf("admin.object", oerr.NoSuchKey,
			"version %s of key %q is a delete marker, which has no shards; pass --version-id with another version", a.Version.VersionID(), key)
	}
	b := s.deps.Source.View().Buckets[bucket]
	if b == nil {
		return admin.ObjectReport{}, oerr.Errorf("admin.object", oerr.NoSuchBucket, "no bucket %s", bucket)
	}
	ver := a.Version
	rep := admin.ObjectReport{Bucket: bucket, Key: key, Version: ver.ID.String(), Size: ver.Size, ETag: ver.ETag, Inline: ver.Inline,
		Profile: s.deps.Source.View().Profile.String(), Shards: []admin.ShardReport{}}
	if ver.Bucket.Versioning != metadata.VersioningOff || !q.Target.IsZero() {
		rep.VersionID = ver.VersionID().String()
	}
	shards := 0
	for _, p := range ver.Parts {
		if p.Blob != nil {
			shards += int(p.Blob.K) + int(p.Blob.M)
		}
	}
	if err := server.Reserve(ctx, shards*shardReportBytes); err != nil {
		return admin.ObjectReport{}, err
	}
	rep.Shards = slices.Grow(rep.Shards, shards)
	var reports []metadata.Report
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8)
	for _, p := range ver.Parts {
		if errors.Is(ctx.Err(), context.Canceled) { // the client has left
			wg.Wait()
			return admin.ObjectReport{}, ctx.Err()
		}
		if p.Blob == nil {
			continue
		}
		rep.Profile = fmt.Sprintf("%d+%d", p.Blob.K, p.Blob.M)
		for i := range int(p.Blob.K) + int(p.Blob.M) {
			mu.Lock() // append may copy the slice while earlier checks store their results
			at := len(rep.Shards)
			rep.Shards = append(rep.Shards, admin.ShardReport{})
			mu.Unlock()
			ref := &metadata.BlobRef{Blob: *p.Blob, Bucket: b.ID, Key: key, Version: ver.ID, Part: p.Number}
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				report, bad := s.checkShard(ctx, ref, i)
				mu.Lock()
				defer mu.Unlock()
				rep.Shards[at] = report
				if bad {
					reports = append(reports, metadata.Report{Key: key, Version: ver.ID, Blob: p.Blob.ID, Index: uint8(i)})
				}
			})
		}
	}
	wg.Wait()
	return rep, s.deps.Repair.Report(ctx, b.ID, reports)
}

// checkShard reads one shard; bad says that a repair row is to be made.
func (s *Service) checkShard(ctx context.Context, ref *metadata.BlobRef, index int) (report admin.ShardReport, bad bool) {
	report = admin.ShardReport{Part: int(ref.Part), Blob: ref.Blob.ID.String(), Index: index, State: admin.ShardUnknown}
	at := s.deps.Repair.Locate(ctx, ref, uint8(index))
	d := at.Drive
	info := at.Info
	err := at.Err
	if d == nil {
		report.Detail = "the placement group has no such drive"
		return report, false
	}
	report.Drive = uint32(d.ID)
	if nd := s.deps.Source.View().Nodes[d.Node]; nd != nil {
		report.Node = nd.Name
	}
	report.Path = info.Path
	report.Offset = int64(info.Offset)
	report.Length = int64(info.Size)
	report.State = at.State.String()
	switch {
	case err != nil:
		report.Detail = oerr.Message(err)
	case info.Detail != "":
		report.Detail = info.Detail
	}
	switch report.State {
	case admin.ShardOK, admin.ShardUnknown:
	case admin.ShardMissing, admin.ShardCorrupt:
		report.Queued = true
	default: // a writer is active: it is on its way, not there yet
		report.State, report.Detail = admin.ShardMissing, "being written"
	}
	return report, report.Queued
}
