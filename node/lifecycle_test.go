package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/config"
	"objstore/internal/edge/top"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/repair"
)

func TestBucketMetricsAreBounded(t *testing.T) {
	st := repair.LifecycleStats{Uncounted: 2, Markers: 7, Buckets: []repair.BucketUsage{
		{Name: "small-but-full", Usage: metadata.Usage{Bytes: 4, UploadBytes: 5}, QuotaBytes: 10}}}
	for i := range top.MaxLabels + 4 {
		st.Buckets = append(st.Buckets, repair.BucketUsage{Name: fmt.Sprint("b", i), Usage: metadata.Usage{Bytes: int64(100 + i)}})
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(newLifecycleCollector(func() repair.LifecycleStats { return st }, bucketLabel(&config.Settings{MetricsBucketLabel: "name"})))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		if len(f.GetMetric()) > top.MaxLabels {
			t.Errorf("%s has too many series (%d)", f.GetName(), len(f.GetMetric()))
		}
		for _, m := range f.GetMetric() {
			for _, label := range m.GetLabel() {
				got[strings.TrimPrefix(f.GetName(), "objstore_")+" "+label.GetValue()] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	for series, want := range map[string]float64{"bucket_quota_bytes small-but-full": 10, "bucket_upload_bytes small-but-full": 5, "bucket_bytes b4": 0, "bucket_bytes b5": 105,
		"bucket_metrics_omitted limit": 5, "bucket_metrics_omitted counting": 2, "lifecycle_expirations_total delete_marker": 7} {
		if got[series] != want {
			t.Errorf("%s is %g, expected %g", series, got[series], want)
		}
	}
}

func TestBucketMetricsHaveNoNamesByDefault(t *testing.T) {
	bucket := repair.BucketUsage{ID: ident.New(), Name: "payroll", QuotaBytes: 10}
	stats := func() repair.LifecycleStats { return repair.LifecycleStats{Buckets: []repair.BucketUsage{bucket}} }
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(newLifecycleCollector(stats, bucketLabel(config.Default())))
	families, err := registry.Gather()
	if text := fmt.Sprint(families); err != nil || strings.Contains(text, bucket.Name) || !strings.Contains(text, bucket.ID.String()) {
		t.Errorf("%v: %s", err, text)
	}
}
