package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"objstore/internal/edge/sigv4"
)

// LostReport lists objects that have lost shards. An object can appear on several pages; Add merges them.
type LostReport struct {
	Objects []LostObject `json:"objects"`
	// Unreadable lists the objects that cannot be read until drives return. They follow the last of Objects.
	Unreadable []UnreadableObject `json:"unreadable,omitempty"`
	// Unanswered lists the metadata groups that could not be read. They may have more lost objects.
	Unanswered []UnansweredGroup `json:"unanswered"`
	// PendingShards counts the shards that wait for repair, which may still find them lost. Only the first page has it.
	PendingShards int64  `json:"pending_shards"`
	Next          string `json:"next,omitempty"` // empty on the last page
}

// LostObject is an object or an open multipart upload with shards that cannot be rebuilt.
type LostObject struct {
	Bucket       string    `json:"bucket"`
	BucketID     string    `json:"bucket_id,omitempty"`
	Key          string    `json:"key"` // It is empty if the caller may not list it.
	Version      string    `json:"version,omitempty"`
	UploadID     string    `json:"upload_id,omitempty"` // set for an open upload, in place of Version
	Size         *int64    `json:"size"`                // of the whole object; nil for an open upload, or if the lookup failed
	Parts        []int     `json:"parts,omitempty"`     // the affected parts, as numbered in the upload; none for a single PUT
	Shards       int       `json:"lost_shards"`
	MissingSince time.Time `json:"missing_since,omitzero"` // when the first of those shards was found missing
	VersionInfo
}

// UnansweredGroup is a metadata group that could not be read.
type UnansweredGroup struct {
	Group uint32 `json:"group"`
	Error string `json:"error"`
}

func compareLost(a, b LostObject) int {
	return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Key, b.Key), cmp.Compare(a.UploadID, b.UploadID), cmp.Compare(a.Version, b.Version))
}

// Add appends a page. Afterwards r has one entry for each object, sorted by bucket and key, and no nil list.
func (r *LostReport) Add(page LostReport) {
	all := slices.Concat(r.Objects, page.Objects)
	slices.SortStableFunc(all, compareLost)
	r.Objects = []LostObject{}
	for _, o := range all {
		if n := len(r.Objects); n == 0 || compareLost(r.Objects[n-1], o) != 0 {
			r.Objects = append(r.Objects, o)
			continue
		}
		merged := &r.Objects[len(r.Objects)-1]
		merged.Size = cmp.Or(merged.Size, o.Size)
		merged.VersionInfo = cmp.Or(merged.VersionInfo, o.VersionInfo)
		merged.Parts = append(merged.Parts, o.Parts...)
		merged.Shards += o.Shards
		if o.MissingSince.Before(merged.MissingSince) {
			merged.MissingSince = o.MissingSince
		}
	}
	for i := range r.Objects {
		slices.Sort(r.Objects[i].Parts)
		r.Objects[i].Parts = slices.Compact(r.Objects[i].Parts)
	}
	r.Unreadable = mergeUnreadable(slices.Concat(r.Unreadable, page.Unreadable))
	r.Unanswered = append(append([]UnansweredGroup{}, r.Unanswered...), page.Unanswered...)
	r.PendingShards += page.PendingShards
	r.Next = page.Next
}

// Lost returns one page of the objects that have lost shards. after is empty, or the previous page's Next.
func (c *Client) Lost(ctx context.Context, after string) (LostReport, error) {
	var v LostReport
	err := c.call(ctx, "GET", "/v1/lost", "after="+sigv4.EscapeQuery(after), &v)
	return v, err
}
