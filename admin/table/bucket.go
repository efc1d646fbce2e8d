package table

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/admin"
	"objstore/admin/internal/display"
	"objstore/internal/base/parse"
)

// BucketList prints the list for people.
func BucketList(w io.Writer, l *admin.BucketList) error {
	var out strings.Builder
	out.WriteString("BUCKET\tOWNER\tVERSIONING\tLOCK\tOBJECTS\tVERSIONS\tSIZE\tQUOTA\tUNFINISHED\tID\n")
	note, uploads := "", ""
	for _, b := range l.Buckets {
		if b.Status == nil {
			fmt.Fprintf(&out, "%s\t%s\t?\t?\t?\t?\t?\t?\t?\t%s\n", b.Name, ownerText(&b), cmp.Or(b.ID, "?"))
			continue
		}
		s := &b.Status.BucketUsage
		fmt.Fprintf(&out, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", b.Name, ownerText(&b), b.Status.Versioning, parse.FormatSwitch(b.Status.ObjectLock),
			bucketCount(s, s.Objects), bucketCount(s, s.Versions), bucketSize(s, s.Bytes+s.UploadBytes), quotaText(s.QuotaBytes),
			bucketSize(s, s.UploadBytes), cmp.Or(b.ID, "?"))
		note = cmp.Or(note, bucketNote(s))
		if s.UploadBytes > 0 {
			uploads = "SIZE includes UNFINISHED. To list or abort those uploads, use objstore uploads.\n"
		}
	}
	out.WriteString(uploads + note)
	for _, g := range l.Unanswered {
		fmt.Fprintf(&out, "Metadata group %d did not answer, so its buckets show ?: %s\n", g.Group, g.Error)
	}
	return writeColumns(w, out.String())
}

// Bucket prints the bucket for people.
func Bucket(w io.Writer, b *admin.Bucket) error {
	var out strings.Builder
	fmt.Fprintf(&out, "bucket\t%s\nowner\t%s\ncreated\t%s\n", b.Name, ownerText(b), b.Created.UTC().Format(time.RFC3339))
	if s := b.Status; s != nil {
		lock := parse.FormatSwitch(s.ObjectLock)
		if s.DefaultRetention != "" {
			lock += " (default retention: " + s.DefaultRetention + ")"
		}
		fmt.Fprintf(&out, "versioning\t%s\nobject lock\t%s\nlifecycle\t%s\n", s.Versioning, lock, parse.FormatSwitch(s.Lifecycle))
		if s.PolicyBytes > 0 {
			fmt.Fprintf(&out, "policy and CORS\t%s\n", display.Human(uint64(s.PolicyBytes)))
		}
		out.WriteString(usageRows(&s.BucketUsage))
		if s.LifecycleWarning != "" {
			fmt.Fprintf(&out, "Warning: %s\n", s.LifecycleWarning)
		}
	}
	for line := range strings.Lines(b.PolicyWarnings) {
		fmt.Fprintf(&out, "Warning: policy %s\n", strings.TrimSpace(line))
	}
	return writeColumns(w, out.String())
}

// BucketUsage prints a bucket's usage and quota for people.
func BucketUsage(w io.Writer, s *admin.BucketUsage) error { return writeColumns(w, usageRows(s)) }

func usageRows(s *admin.BucketUsage) string {
	return fmt.Sprintf("objects\t%s\nversions\t%s\ndelete markers\t%s\nsize\t%s\nunfinished uploads\t%s\nquota\t%s\n%s",
		bucketCount(s, s.Objects), bucketCount(s, s.Versions), bucketCount(s, s.DeleteMarkers),
		bucketSize(s, s.Bytes), s.Uploads.Describe(bucketSize(s, s.UploadBytes)), quotaText(s.QuotaBytes), bucketNote(s))
}

// writeColumns aligns tab-separated text.
func writeColumns(w io.Writer, text string) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(tw, text); err != nil {
		return err
	}
	return tw.Flush()
}

func ownerText(b *admin.Bucket) string { return cmp.Or(b.Owner, "(removed)") }

func bucketCount(s *admin.BucketUsage, n int64) string { return qualify(s, strconv.FormatInt(n, 10)) }

func bucketSize(s *admin.BucketUsage, n int64) string { return qualify(s, measured(n)) }

// qualify marks a figure that is not exact.
func qualify(s *admin.BucketUsage, figure string) string {
	switch s.Usage {
	case admin.UsageExact:
		return figure
	case admin.UsageCounting:
		return figure + "+"
	}
	return "?"
}

func quotaText(bytes int64) string {
	if bytes <= 0 {
		return "none"
	}
	return display.Human(uint64(bytes))
}

func bucketNote(s *admin.BucketUsage) string {
	if s.Usage == admin.UsageCounting {
		return "Usage is still being counted: a figure with + is a lower bound.\n"
	}
	return ""
}
