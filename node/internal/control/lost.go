package control

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	opLost = "admin.lost"
	// stepTimeout bounds each of a page's three steps: the survey, the rows and their versions. Together they fit in the 30 s
	// of an admin request.
	stepTimeout = 8 * time.Second
	maxLookups  = 16 // version lookups at once
)

// Lost implements server.ObjectInspector. It reads no shard data, and works at any format level.
//
// It returns one page: first the lost objects, made from up to metadata.MaxListKeys repair rows of one group, and
// then the unreadable ones. The first page also asks every group whether it has lost shards, so a group that is down
// delays only that page.
func (s *Service) Lost(ctx context.Context, after string) (admin.LostReport, error) {
	var page, merged admin.LostReport
	var at cursor
	var find *search
	var err error
	if after == "" {
		at, find, err = s.startListing(ctx, &page)
	} else if at, err = parseCursor(after); err == nil && at.steps[0].kind != lostRows {
		find = s.searchNow(ctx)
	}
	switch {
	case err != nil:
		return merged, err
	case len(at.steps) == 0:
	case at.steps[0].kind == lostRows:
		page.Next = s.readLost(ctx, at, &page).String()
	case find != nil: // otherwise the drives have returned
		page.Next = s.readUnreadable(ctx, find, at, &page).String()
	}
	merged.Add(page)
	return merged, nil
}

func (s *Service) searchNow(ctx context.Context) *search {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	v := s.deps.Source.View()
	return s.newSearch(v, s.observe(ctx, v))
}

func metadataGroups(v *cluster.View) []ident.Group {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Groups)), func(g ident.Group) bool { return g == 0 })
}

func addUnanswered(page *admin.LostReport, g ident.Group, err error) {
	page.Unanswered = append(page.Unanswered, admin.UnansweredGroup{Group: uint32(g), Error: oerr.Message(err)})
}

// startListing returns the start of a listing. It adds pending repairs and unanswered groups to page.
func (s *Service) startListing(ctx context.Context, page *admin.LostReport) (cursor, *search, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	view := s.deps.Source.View()
	if !view.Formed {
		return cursor{}, nil, oerr.Errorf(opLost, oerr.Unavailable, "this node has not seen the cluster form; check objstore admin info")
	}
	groups := metadataGroups(view)
	answers, errs := make([]*metadata.Answer, len(groups)), make([]error, len(groups))
	var queries sync.WaitGroup // all at once, so that groups that are down do not use up the others' time
	for i, g := range groups {
		queries.Go(func() {
			answers[i], errs[i] = s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepairCount})
		})
	}
	find := s.searchNow(ctx)
	queries.Wait()
	var withLoss, atRisk []step
	for i, g := range groups {
		if errs[i] != nil {
			addUnanswered(page, g, errs[i])
			continue
		}
		page.PendingShards += answers[i].Pending
		if answers[i].Lost > 0 {
			withLoss = append(withLoss, step{lostRows, g})
		}
		if find != nil {
			atRisk = append(atRisk, find.steps(g)...)
		}
	}
	return startOf(append(withLoss, atRisk...)), find, nil
}

// readLost adds the lost objects at a cursor to page and returns the next cursor.
func (s *Service) readLost(ctx context.Context, at cursor, page *admin.LostReport) cursor {
	rowsCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	answer, err := s.deps.Router.GroupQuery(rowsCtx, at.steps[0].group, &metadata.Query{Op: metadata.QueryRepair, After: at.row, Max: metadata.MaxListKeys})
	if err != nil {
		addUnanswered(page, at.steps[0].group, err)
		return at.advance("")
	}
	blobs := make([]metadata.BlobRef, len(answer.Repairs))
	for i := range answer.Repairs {
		blobs[i] = blobOf(&answer.Repairs[i])
	}
	page.Objects = s.lostObjects(ctx, blobs)
	for i, row := range answer.Repairs {
		page.Objects[i].Shards, page.Objects[i].MissingSince = 1, time.UnixMilli(row.Created).UTC()
	}
	return at.advance(answer.Next)
}

// readUnreadable is readLost for the other steps. Most of their rows add nothing, so it reads several pages of them.
func (s *Service) readUnreadable(ctx context.Context, find *search, at cursor, page *admin.LostReport) cursor {
	rowsCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var all []unreadable
	for began := time.Now(); len(at.steps) > 0 && len(all) < scanRows && time.Since(began) < stepTimeout/4; {
		found, next, err := find.page(rowsCtx, at.steps[0], at.row)
		if err != nil {
			g := at.steps[0].group
			addUnanswered(page, g, err)
			at = startOf(slices.DeleteFunc(at.steps, func(other step) bool { return other.group == g }))
			continue
		}
		all, at = append(all, found...), at.advance(next)
	}
	blobs := make([]metadata.BlobRef, len(all))
	for i := range all {
		blobs[i] = all[i].BlobRef
	}
	for i, o := range s.lostObjects(ctx, blobs) {
		page.Unreadable = append(page.Unreadable, admin.UnreadableObject{Bucket: o.Bucket, BucketID: o.BucketID, Key: o.Key, Version: o.Version,
			UploadID: o.UploadID, Size: o.Size, Parts: o.Parts, VersionInfo: o.VersionInfo, Drives: all[i].drives, Needed: all[i].needed})
	}
	return at
}

func blobOf(r *metadata.RepairRow) metadata.BlobRef {
	return metadata.BlobRef{Blob: r.Blob, Bucket: r.Bucket, Key: r.Key, Version: r.Version, Part: r.Part, UploadID: r.UploadID}
}

// lostObjects returns the object of each blob.
func (s *Service) lostObjects(ctx context.Context, blobs []metadata.BlobRef) (objects []admin.LostObject) {
	versions := s.describeVersions(ctx, blobs)
	buckets := s.deps.Source.View().ByID // after the lookups, which refresh an old view
	for _, row := range blobs {
		o := admin.LostObject{Bucket: row.Bucket.String(), BucketID: row.Bucket.String(), Key: row.Key}
		if b := buckets[row.Bucket]; b != nil {
			o.Bucket = b.Name
		}
		if row.UploadID.IsZero() {
			o.Version = row.Version.String()
			o.Size = versions[row.Version].size
			o.VersionInfo = versions[row.Version].VersionInfo
		} else {
			o.UploadID = row.UploadID.String()
		}
		if row.Part != 0 {
			o.Parts = []int{int(row.Part)}
		}
		objects = append(objects, o)
	}
	return objects
}

// description is what a blob's row does not say about its version.
type description struct {
	size *int64
	admin.VersionInfo
}

// describeVersions looks up each row's version, by its internal ID. A version is missing if the lookup failed or it has been removed.
func (s *Service) describeVersions(ctx context.Context, rows []metadata.BlobRef) map[ident.ID]description {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	answers, asked := make([]*metadata.Answer, len(rows)), map[ident.ID]bool{}
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	for i, row := range rows {
		if !row.UploadID.IsZero() || asked[row.Version] {
			continue
		}
		asked[row.Version] = true
		q := &metadata.Query{Op: metadata.QueryBlobVersions, Key: row.Key, Blobs: []ident.ID{row.Blob.ID}}
		lookups.Go(func() (err error) {
			answers[i], err = s.deps.Router.QueryByID(ctx, row.Bucket, q)
			return err
		})
	}
	_ = lookups.Wait() // the object is listed without its description
	found := map[ident.ID]description{}
	for _, a := range answers {
		if a != nil && len(a.Versions) == 1 {
			found[a.Versions[0].Version] = description{&a.Versions[0].Size, DescribeVersion(&a.Versions[0])}
		}
	}
	return found
}

// DescribeVersion describes a version from a listing or from metadata.QueryBlobVersions.
func DescribeVersion(e *metadata.VersionEntry) admin.VersionInfo {
	info := admin.VersionInfo{VersionID: e.VersionID().String(), Noncurrent: !e.Latest, LegalHold: e.Lock.Hold == metadata.HoldOn}
	if until := time.UnixMilli(e.Lock.Retention.Until); until.After(time.Now()) {
		info.RetainUntil = until.UTC()
	}
	return info
}
