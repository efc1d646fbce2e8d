package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/internal/oerr"
)

// BucketManager reports the settings and usage of buckets, and sets their quotas.
type BucketManager interface {
	// Buckets returns every bucket, sorted by name. One whose metadata group does not answer has no Status.
	Buckets(ctx context.Context) (BucketList, error)
	Bucket(ctx context.Context, name string) (Bucket, error)
	// SetQuota limits a bucket's size in bytes. Zero removes the limit.
	SetQuota(ctx context.Context, name string, bytes int64) error
}

// BucketList is the answer of GET /v1/buckets.
type BucketList struct {
	Buckets    []Bucket          `json:"buckets"`
	Unanswered []UnansweredGroup `json:"unanswered,omitempty"`
}

// Bucket describes a bucket.
type Bucket struct {
	Name    string        `json:"name"`
	Created time.Time     `json:"created"`
	Owner   string        `json:"owner,omitempty"` // the user who created it; empty if that user was removed
	OwnerID string        `json:"owner_id"`
	Status  *BucketStatus `json:"status,omitempty"` // nil is unknown
	// PolicyWarnings has a line for each problem of the bucket's policy. A BucketList leaves it out.
	PolicyWarnings string `json:"policy_warnings,omitempty"`
	// Policy is the bucket's policy: "" is none, and nil is unknown. Only BucketsWithPolicies sets it.
	Policy *string `json:"policy,omitempty"`
}

// BucketStatus is a bucket's settings and usage. Sizes are before erasure coding.
type BucketStatus struct {
	Versioning       string `json:"versioning"` // off, enabled or suspended
	ObjectLock       bool   `json:"object_lock"`
	DefaultRetention string `json:"default_retention,omitempty"` // such as "governance, 30 days"
	Lifecycle        bool   `json:"lifecycle"`                   // the bucket has lifecycle rules
	QuotaBytes       int64  `json:"quota_bytes"`                 // limit of Bytes + UploadBytes; 0 is none

	Usage         string `json:"usage"`    // UsageExact, UsageCounting or UsageUnavailable
	Objects       int64  `json:"objects"`  // keys with a current version
	Versions      int64  `json:"versions"` // current and noncurrent, without delete markers
	DeleteMarkers int64  `json:"delete_markers"`
	Bytes         int64  `json:"bytes"`        // of all versions
	UploadBytes   int64  `json:"upload_bytes"` // of unfinished multipart uploads

	// A BucketList leaves these out.
	PolicyBytes      int64  `json:"policy_bytes,omitempty"`      // of the policy and the CORS rules
	LifecycleWarning string `json:"lifecycle_warning,omitempty"` // about rules that probably expire nothing
}

// The values of BucketStatus.Usage.
const (
	UsageExact       = "exact"
	UsageCounting    = "counting"    // the numbers are lower bounds
	UsageUnavailable = "unavailable" // the cluster's format level keeps no counts
)

func (a *api) setQuota(ctx context.Context, c *call) (any, error) {
	name, text := c.target("bucket"), c.URL.Query().Get("bytes")
	bytes, err := strconv.ParseInt(text, 10, 64)
	if err != nil || bytes < 0 {
		return nil, oerr.Errorf("admin.quota", oerr.InvalidArgument, "bytes: invalid value %.40q; use a number, or 0 for no quota", text)
	}
	c.detail = fmt.Sprintf("bytes=%d", bytes)
	return done{}, a.cfg.Buckets.SetQuota(ctx, name, bytes)
}

// Buckets returns every bucket with its settings and usage.
func (c *Client) Buckets(ctx context.Context) (BucketList, error) {
	var v BucketList
	return v, c.call(ctx, "GET", "/v1/buckets", "", &v)
}

// Bucket returns one bucket with its settings and usage.
func (c *Client) Bucket(ctx context.Context, name string) (Bucket, error) {
	var v Bucket
	return v, c.call(ctx, "GET", "/v1/bucket", nameQuery(name), &v)
}

// SetQuota limits a bucket's size in bytes. Zero removes the limit.
func (c *Client) SetQuota(ctx context.Context, name string, bytes int64) error {
	return c.call(ctx, "PUT", "/v1/bucket/quota", fmt.Sprintf("bytes=%d&%s", bytes, nameQuery(name)), new(done))
}

// WriteTable prints the list for people.
func (l *BucketList) WriteTable(w io.Writer) error {
	var out strings.Builder
	out.WriteString("BUCKET\tOWNER\tVERSIONING\tLOCK\tOBJECTS\tVERSIONS\tSIZE\tQUOTA\n")
	note := ""
	for _, b := range l.Buckets {
		s := b.Status
		if s == nil {
			fmt.Fprintf(&out, "%s\t%s\t?\t?\t?\t?\t?\t?\n", b.Name, b.ownerText())
			continue
		}
		fmt.Fprintf(&out, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", b.Name, b.ownerText(), s.Versioning, onOff(s.ObjectLock),
			s.count(s.Objects), s.count(s.Versions), s.size(s.Bytes+s.UploadBytes), s.quotaText())
		note = cmp.Or(note, s.note())
	}
	out.WriteString(note)
	for _, g := range l.Unanswered {
		fmt.Fprintf(&out, "Metadata group %d did not answer, so its buckets show ?: %s\n", g.Group, g.Error)
	}
	return writeColumns(w, out.String())
}

// WriteTable prints the bucket for people.
func (b *Bucket) WriteTable(w io.Writer) error {
	var out strings.Builder
	fmt.Fprintf(&out, "bucket\t%s\nowner\t%s\ncreated\t%s\n", b.Name, b.ownerText(), b.Created.UTC().Format(time.RFC3339))
	if s := b.Status; s != nil {
		lock := onOff(s.ObjectLock)
		if s.DefaultRetention != "" {
			lock += " (default retention: " + s.DefaultRetention + ")"
		}
		fmt.Fprintf(&out, "versioning\t%s\nobject lock\t%s\nlifecycle\t%s\n", s.Versioning, lock, onOff(s.Lifecycle))
		if s.PolicyBytes > 0 {
			fmt.Fprintf(&out, "policy and CORS\t%s\n", human(uint64(s.PolicyBytes)))
		}
		fmt.Fprintf(&out, "objects\t%s\nversions\t%s\ndelete markers\t%s\n", s.count(s.Objects), s.count(s.Versions), s.count(s.DeleteMarkers))
		fmt.Fprintf(&out, "size\t%s\nunfinished uploads\t%s\nquota\t%s\n%s", s.size(s.Bytes), s.size(s.UploadBytes), s.quotaText(), s.note())
		if s.LifecycleWarning != "" {
			fmt.Fprintf(&out, "Warning: %s\n", s.LifecycleWarning)
		}
	}
	for line := range strings.Lines(b.PolicyWarnings) {
		fmt.Fprintf(&out, "Warning: policy %s\n", strings.TrimSpace(line))
	}
	return writeColumns(w, out.String())
}

// writeColumns aligns tab-separated text.
func writeColumns(w io.Writer, text string) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(tw, text); err != nil {
		return err
	}
	return tw.Flush()
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func (b *Bucket) ownerText() string { return cmp.Or(b.Owner, "(removed)") }

func (s *BucketStatus) count(n int64) string { return s.qualify(strconv.FormatInt(n, 10)) }

func (s *BucketStatus) size(n int64) string {
	if n <= 0 {
		return s.qualify("0 B")
	}
	return s.qualify(human(uint64(n)))
}

// qualify marks a figure that is not exact.
func (s *BucketStatus) qualify(figure string) string {
	switch s.Usage {
	case UsageExact:
		return figure
	case UsageCounting:
		return figure + "+"
	}
	return "?"
}

func (s *BucketStatus) quotaText() string {
	if s.QuotaBytes <= 0 {
		return "none"
	}
	return human(uint64(s.QuotaBytes))
}

func (s *BucketStatus) note() string {
	switch s.Usage {
	case UsageCounting:
		return "Usage is still being counted: a figure with + is a lower bound.\n"
	case UsageUnavailable:
		return "Usage is counted only after objstore admin upgrade finalize.\n"
	}
	return ""
}
