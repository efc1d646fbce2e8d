package table

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/plural"
)

// LostReport prints the report for people.
func LostReport(w io.Writer, r *admin.LostReport) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	versions := slices.ContainsFunc(r.Objects, func(o admin.LostObject) bool { return o.VersionID != "" })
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
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%d\t%s", o.Bucket, keyCell(o.Key), size, partRanges(o.Parts), o.Shards, since)
		if versions && o.UploadID != "" {
			fmt.Fprint(tw, "\t-")
		} else if versions {
			fmt.Fprint(tw, "\t", cmp.Or(describeVersion(o.VersionInfo), "?"))
		}
		fmt.Fprintln(tw)
	}
	if slices.ContainsFunc(r.Objects, func(o admin.LostObject) bool { return o.Noncurrent || (o.VersionID != "" && o.VersionID != "null") }) {
		fmt.Fprintln(tw, "In a versioned bucket, a lost version stays until it is deleted by its version ID. A locked one cannot be deleted until its lock ends.")
	}
	writeUnreadable(tw, r)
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

func keyCell(key string) string {
	if key == "" {
		return "(hidden: needs s3:ListBucket)"
	}
	return terminal.Quote(key)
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

func writeUnreadable(w io.Writer, r *admin.LostReport) {
	if len(r.Unreadable) == 0 {
		return
	}
	if len(r.Objects) > 0 {
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "These objects cannot be read until drives return. Abandoning the shards on those drives would destroy them.")
	fmt.Fprintln(w, "BUCKET\tKEY\tSIZE\tPARTS\tNEEDS DRIVES\tVERSION ID")
	for _, o := range r.Unreadable {
		drives := strings.ReplaceAll(strings.Trim(fmt.Sprint(o.Drives), "[]"), " ", ",")
		if o.Needed < len(o.Drives) {
			drives = fmt.Sprintf("any %d of %s", o.Needed, drives)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", o.Bucket, keyCell(o.Key), sizeCell(o.UploadID, o.Size),
			partRanges(o.Parts), drives, cmp.Or(describeVersion(o.VersionInfo), "-"))
	}
}

// describeVersion returns the version ID, followed by what affects deleting the version.
func describeVersion(v admin.VersionInfo) string {
	text := v.VersionID
	if v.Noncurrent {
		text += ", noncurrent"
	}
	if !v.RetainUntil.IsZero() {
		text += ", locked until " + display.UTC(v.RetainUntil)
	}
	if v.LegalHold {
		text += ", legal hold"
	}
	return text
}
