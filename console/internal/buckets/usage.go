package buckets

import (
	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/ui"
)

// What a page shows in place of a value.
const (
	unknown      = "Unknown"
	notPermitted = "Unknown (you may not read it)"
)

// nearlyFull is the percentage of a quota from which a bucket is highlighted.
const nearlyFull = 90

// usage holds a bucket's figures as text.
type usage struct {
	Size                       string // what counts against the quota
	Uploads                    string // the part of Size that is in unfinished uploads, and their number
	Objects, Versions, Markers string
	Quota                      string
	Meter                      *meter // nil without a quota or a size
	Versioning                 versioning
	Note                       string // why the figures are not exact
}

// meter shows how much of a quota is used.
type meter struct {
	Percent int
	Tone    string
}

// newUsage accepts nil for a bucket whose metadata group did not answer.
func newUsage(s *admin.BucketStatus) *usage {
	u := &usage{Size: unknown, Uploads: unknown, Objects: unknown, Versions: unknown, Markers: unknown, Quota: unknown}
	if s == nil {
		u.Note = "Usage is unknown where a bucket's metadata did not answer. See the overview for the cluster's health."
		return u
	}
	u.Versioning, u.Quota = versioning(s.Versioning), "None"
	if s.QuotaBytes > 0 {
		u.Quota = ui.Bytes(float64(s.QuotaBytes))
	}
	bound := ""
	switch s.Usage {
	case admin.UsageExact:
	case admin.UsageCounting:
		bound, u.Note = "≥ ", "Usage is still being counted. A figure with ≥ is a lower bound."
	default:
		u.Note = "The node reports no usage."
		return u
	}
	size := float64(s.Bytes + s.UploadBytes)
	u.Size, u.Uploads = bound+ui.Bytes(size), s.Uploads.Describe(bound+ui.Bytes(float64(s.UploadBytes)))
	u.Objects = bound + humanize.Comma(s.Objects)
	u.Versions = bound + humanize.Comma(s.Versions)
	u.Markers = bound + humanize.Comma(s.DeleteMarkers)
	if s.QuotaBytes > 0 && s.Usage == admin.UsageExact {
		u.Meter = &meter{Percent: int(100 * size / float64(s.QuotaBytes)), Tone: "info"}
		if u.Meter.Percent >= 100 {
			u.Meter.Tone = "bad"
		} else if u.Meter.Percent >= nearlyFull {
			u.Meter.Tone = "warning"
		}
	}
	return u
}

// exactSize formats a size with a unit, and in bytes too if the unit rounds it.
func exactSize(n int64) string {
	if n < 1000 {
		return ui.Plural(n, "byte")
	}
	return ui.Bytes(float64(n)) + " (" + ui.Plural(n, "byte") + ")"
}
