package node

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/config"
	"objstore/internal/edge/top"
	"objstore/repair"
)

// bucketLabel returns what labels a bucket in metrics. A scrape needs no credentials, so by default that is its ID.
func bucketLabel(s *config.Settings) func(id, name string) string {
	if s.MetricsBucketLabel == "name" {
		return func(_, name string) string { return name }
	}
	return func(id, _ string) string { return id }
}

// lifecycleCollector exports the usage of buckets and the progress of lifecycle rules. Only the leader of a bucket's
// metadata group exports the bucket.
type lifecycleCollector struct {
	stats func() repair.LifecycleStats
	label func(id, name string) string // See bucketLabel.

	objects, versions, markers, bytes, uploadBytes, quota, omitted *prometheus.Desc
	expirations, errors, unreadable, passAge, unindexed            *prometheus.Desc
}

func newLifecycleCollector(stats func() repair.LifecycleStats, label func(id, name string) string) *lifecycleCollector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &lifecycleCollector{stats: stats, label: label,
		objects:     desc("objstore_bucket_objects", "Keys that have a current version.", "bucket"),
		versions:    desc("objstore_bucket_versions", "Current and noncurrent versions, without delete markers.", "bucket"),
		markers:     desc("objstore_bucket_delete_markers", "Delete markers.", "bucket"),
		bytes:       desc("objstore_bucket_bytes", "Size of all versions, before erasure coding.", "bucket"),
		uploadBytes: desc("objstore_bucket_upload_bytes", "Size of the parts of open multipart uploads.", "bucket"),
		quota:       desc("objstore_bucket_quota_bytes", "Limit of the size of versions and parts. Absent without a quota.", "bucket"),
		omitted:     desc("objstore_bucket_metrics_omitted", "Buckets led by this node that have no metrics: still being counted, or over the limit.", "reason"),
		expirations: desc("objstore_lifecycle_expirations_total", "Versions, delete markers and uploads that lifecycle rules expired.", "kind"),
		errors:      desc("objstore_lifecycle_errors_total", "Failed steps of lifecycle scans and usage counts."),
		unreadable:  desc("objstore_lifecycle_unreadable_buckets", "Buckets in which nothing expires, because this node cannot read their rules."),
		unindexed:   desc("objstore_repair_unindexed_buckets", "Buckets led by this node that rebuilds must still scan fully."),
		passAge:     desc("objstore_lifecycle_pass_age_seconds", "Longest time that a bucket with rules has been without a complete scan on this node."),
	}
}

// Describe implements prometheus.Collector.
func (c *lifecycleCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.objects, c.versions, c.markers, c.bytes, c.uploadBytes, c.quota, c.omitted,
		c.expirations, c.errors, c.unreadable, c.passAge, c.unindexed} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *lifecycleCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	counter := func(d *prometheus.Desc, value int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), labels...)
	}
	st := c.stats()
	slices.SortFunc(st.Buckets, byInterest)
	shown := st.Buckets[:min(len(st.Buckets), top.MaxLabels)]
	for _, b := range shown {
		label := c.label(b.ID.String(), b.Name)
		gauge(c.objects, b.Objects, label)
		gauge(c.versions, b.Versions, label)
		gauge(c.markers, b.DeleteMarkers, label)
		gauge(c.bytes, b.Bytes, label)
		gauge(c.uploadBytes, b.UploadBytes, label)
		if b.QuotaBytes > 0 {
			gauge(c.quota, b.QuotaBytes, label)
		}
	}
	gauge(c.omitted, int64(st.Uncounted), "counting")
	gauge(c.omitted, int64(len(st.Buckets)-len(shown)), "limit")
	counter(c.expirations, st.Current, "current")
	counter(c.expirations, st.Noncurrent, "noncurrent")
	counter(c.expirations, st.Markers, "delete_marker")
	counter(c.expirations, st.Uploads, "upload")
	counter(c.errors, st.Errors)
	gauge(c.unreadable, int64(st.Unreadable))
	gauge(c.passAge, int64(st.PassAge.Seconds()))
	if st.UnindexedKnown {
		gauge(c.unindexed, int64(st.Unindexed))
	}
}

// byInterest puts the buckets first that use more than half of their quota, fullest first, and then the largest.
func byInterest(a, b repair.BucketUsage) int {
	fill := func(u repair.BucketUsage) float64 {
		if used := u.Bytes + u.UploadBytes; u.QuotaBytes > 0 && used > u.QuotaBytes/2 {
			return float64(used) / float64(u.QuotaBytes)
		}
		return 0
	}
	return cmp.Or(cmp.Compare(fill(b), fill(a)), cmp.Compare(b.Bytes+b.UploadBytes, a.Bytes+a.UploadBytes), cmp.Compare(a.Name, b.Name))
}
