package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
	"objstore/internal/edge/sigv4"
)

// LostLister is an optional extension of Node. It serves GET /v1/lost.
type LostLister interface {
	// Lost returns one page of the objects that have lost shards. after is empty, or the previous page's Next.
	Lost(ctx context.Context, after string) (LostReport, error)
}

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
	Key          string    `json:"key"`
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

// WriteTable prints the report for people.
func (r *LostReport) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	versions := slices.ContainsFunc(r.Objects, func(o LostObject) bool { return o.VersionID != "" })
	switch {
	case versions:
		fmt.Fprintln(tw, "BUCKET\tKEY\tSIZE\tLOST PARTS\tLOST SHARDS\tMISSING SINCE\tVERSION ID")
	case len(r.Objects) > 0:
		fmt.Fprintln(tw, "BUCKET\tKEY\tSIZE\tLOST PARTS\tLOST SHARDS\tMISSING SINCE")
	case len(r.Unanswered)+len(r.Unreadable) == 0 && r.Next == "":
		fmt.Fprintln(tw, "No lost objects were found.")
	}
	for _, o := range r.Objects {
		size, since := sizeCell(o.UploadID, o.Size), "?"
		if !o.MissingSince.IsZero() {
			since = o.MissingSince.UTC().Format(time.RFC3339)
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%d\t%s", o.Bucket, terminal.Quote(o.Key), size, partRanges(o.Parts), o.Shards, since)
		if versions && o.UploadID != "" {
			fmt.Fprint(tw, "\t-")
		} else if versions {
			fmt.Fprint(tw, "\t", cmp.Or(o.describe(), "?"))
		}
		fmt.Fprintln(tw)
	}
	if slices.ContainsFunc(r.Objects, func(o LostObject) bool { return o.Noncurrent || (o.VersionID != "" && o.VersionID != "null") }) {
		fmt.Fprintln(tw, "In a versioned bucket, a lost version stays until it is deleted by its version ID. A locked one cannot be deleted until its lock ends.")
	}
	r.writeUnreadable(tw)
	for _, g := range r.Unanswered {
		fmt.Fprintf(tw, "Metadata group %d did not answer, so its lost objects are unknown: %s\n", g.Group, g.Error)
	}
	if r.PendingShards > 0 {
		fmt.Fprintf(tw, "Repair is pending for %s and may find more lost objects.\n", plural.Count(int(r.PendingShards), "shard"))
	}
	if r.Next != "" {
		fmt.Fprintf(tw, "The list continues. Run the command again with --after %s\n", r.Next)
	}
	return tw.Flush()
}

func sizeCell(uploadID string, size *int64) string {
	switch {
	case uploadID != "":
		return "open upload"
	case size == nil:
		return "?"
	}
	return strconv.FormatInt(*size, 10)
}

// partRanges formats sorted part numbers as in "1-3,7". A long list is cut short.
func partRanges(parts []int) string {
	const maxRanges = 8
	var ranges []string
	for len(parts) > 0 && len(ranges) < maxRanges {
		n := 1
		for n < len(parts) && parts[n] == parts[0]+n {
			n++
		}
		text := strconv.Itoa(parts[0])
		if n > 1 {
			text += "-" + strconv.Itoa(parts[n-1])
		}
		ranges, parts = append(ranges, text), parts[n:]
	}
	if len(parts) > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(ranges, ","), len(parts))
	}
	return cmp.Or(strings.Join(ranges, ","), "-")
}

// Lost returns one page of the objects that have lost shards. after is empty, or the previous page's Next.
func (c *Client) Lost(ctx context.Context, after string) (LostReport, error) {
	var v LostReport
	err := c.call(ctx, "GET", "/v1/lost", "after="+sigv4.EscapeQuery(after), &v)
	return v, err
}
