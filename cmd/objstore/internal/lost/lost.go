// Package lost lists the objects whose shards repair could not rebuild. It reads only metadata, at any format level.
// A Lister is safe for concurrent use.
package lost

import (
	"context"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/versioninfo"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	op = "admin.lost"
	// stepTimeout bounds each of a page's three steps: the survey, the rows and their versions. Together they fit in the 30 s
	// of an admin request.
	stepTimeout = 8 * time.Second
	maxLookups  = 16 // version lookups at once
)

// Router asks metadata groups.
type Router interface {
	GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error)
	QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error)
}

// Lister implements admin.LostLister.
type Lister struct {
	router Router
	source cluster.Source
}

var _ admin.LostLister = (*Lister)(nil)

// New returns a Lister.
func New(router Router, source cluster.Source) *Lister { return &Lister{router, source} }

// Lost returns one page, made from up to metadata.MaxListKeys repair rows of one group. The first page also asks every
// group whether it has lost shards, so a group that is down delays only that page.
func (l *Lister) Lost(ctx context.Context, after string) (admin.LostReport, error) {
	var page, merged admin.LostReport
	at := cursor{row: metadata.LostRepairsCursor}
	var err error
	if after == "" {
		at.groups, err = l.survey(ctx, &page)
	} else {
		at, err = parseCursor(after)
	}
	if err != nil {
		return merged, err
	}
	if len(at.groups) > 0 {
		page.Next = l.readPage(ctx, at, &page).String()
	}
	merged.Add(page)
	return merged, nil
}

// survey returns the groups that have lost shards. It adds pending repairs and unanswered groups to page.
func (l *Lister) survey(ctx context.Context, page *admin.LostReport) ([]ident.Group, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	view := l.source.View()
	if !view.Formed {
		return nil, oerr.Errorf(op, oerr.Unavailable, "this node has not seen the cluster form; check objstore admin info")
	}
	groups := slices.DeleteFunc(slices.Sorted(maps.Keys(view.Groups)), func(g ident.Group) bool { return g == 0 })
	answers, errs := make([]*metadata.Answer, len(groups)), make([]error, len(groups))
	var queries sync.WaitGroup // all at once, so that groups that are down do not use up the others' time
	for i, g := range groups {
		queries.Go(func() {
			answers[i], errs[i] = l.router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepairCount})
		})
	}
	queries.Wait()
	var withLoss []ident.Group
	for i, g := range groups {
		if errs[i] != nil {
			page.Unanswered = append(page.Unanswered, admin.UnansweredGroup{Group: uint32(g), Error: oerr.Message(errs[i])})
			continue
		}
		page.PendingShards += answers[i].Pending
		if answers[i].Lost > 0 {
			withLoss = append(withLoss, g)
		}
	}
	return withLoss, nil
}

// readPage adds the objects at a cursor to page and returns the next cursor.
func (l *Lister) readPage(ctx context.Context, at cursor, page *admin.LostReport) cursor {
	next := cursor{at.groups[1:], metadata.LostRepairsCursor}
	rowsCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	answer, err := l.router.GroupQuery(rowsCtx, at.groups[0], &metadata.Query{Op: metadata.QueryRepair, After: at.row, Max: metadata.MaxListKeys})
	if err != nil {
		page.Unanswered = append(page.Unanswered, admin.UnansweredGroup{Group: uint32(at.groups[0]), Error: oerr.Message(err)})
		return next
	}
	versions := l.describe(ctx, answer.Repairs)
	buckets := l.source.View().ByID // after the lookups, which refresh an old view
	for _, row := range answer.Repairs {
		o := admin.LostObject{Bucket: row.Bucket.String(), Key: row.Key, Shards: 1, MissingSince: time.UnixMilli(row.Created).UTC()}
		if b := buckets[row.Bucket]; b != nil {
			o.Bucket = b.Name
		}
		if row.UploadID.IsZero() {
			o.Version, o.Size, o.VersionInfo = row.Version.String(), versions[row.Version].size, versions[row.Version].VersionInfo
		} else {
			o.UploadID = row.UploadID.String()
		}
		if row.Part != 0 {
			o.Parts = []int{int(row.Part)}
		}
		page.Objects = append(page.Objects, o)
	}
	if answer.Truncated {
		return cursor{at.groups, answer.Next}
	}
	return next
}

// description is what a repair row does not say about its version.
type description struct {
	size *int64
	admin.VersionInfo
}

// describe looks up each row's version, by its internal ID. A version is missing if the lookup failed or it has been removed.
func (l *Lister) describe(ctx context.Context, rows []metadata.RepairRow) map[ident.ID]description {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	hasVersions := l.source.View().Format >= format.Versioning
	answers, asked := make([]*metadata.Answer, len(rows)), map[ident.ID]bool{}
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	for i, row := range rows {
		if !row.UploadID.IsZero() || asked[row.Version] {
			continue
		}
		asked[row.Version] = true
		q := &metadata.Query{Op: metadata.QueryList, Prefix: row.Key, Max: 1} // its cost does not depend on the part count
		if hasVersions {
			q = &metadata.Query{Op: metadata.QueryBlobVersions, Key: row.Key, Blobs: []ident.ID{row.Blob.ID}}
		}
		lookups.Go(func() (err error) {
			answers[i], err = l.router.QueryByID(ctx, row.Bucket, q)
			return err
		})
	}
	_ = lookups.Wait() // the object is listed without its description
	found := map[ident.ID]description{}
	for _, a := range answers {
		switch {
		case a == nil:
		case len(a.Entries) == 1:
			found[a.Entries[0].Version] = description{size: &a.Entries[0].Size}
		case len(a.Versions) == 1:
			found[a.Versions[0].Version] = description{&a.Versions[0].Size, versioninfo.Of(&a.Versions[0])}
		}
	}
	return found
}

// cursor is the rest of a listing: the groups still to be read, and the row in the first of them to continue after.
type cursor struct {
	groups []ident.Group
	row    string
}

// String returns the groups and the row in base64, separated by dots. It is empty at the end of the listing.
func (c cursor) String() string {
	if len(c.groups) == 0 {
		return ""
	}
	var text []byte
	for _, g := range c.groups {
		text = append(strconv.AppendUint(text, uint64(g), 10), '.')
	}
	return string(base64.RawURLEncoding.AppendEncode(text, []byte(c.row)))
}

func parseCursor(text string) (cursor, error) {
	invalid := oerr.Errorf(op, oerr.InvalidArgument, "after: invalid value %.100q; use the value that the previous page gave", text)
	fields := strings.Split(text, ".")
	row, err := base64.RawURLEncoding.DecodeString(fields[len(fields)-1])
	c := cursor{row: string(row)}
	if err != nil || len(fields) < 2 || len(row) > metadata.MaxQueryText || !strings.HasPrefix(c.row, metadata.LostRepairsCursor) {
		return cursor{}, invalid
	}
	for _, field := range fields[:len(fields)-1] {
		g, err := strconv.ParseUint(field, 10, 32)
		if err != nil || g == 0 {
			return cursor{}, invalid
		}
		c.groups = append(c.groups, ident.Group(g))
	}
	return c, nil
}
