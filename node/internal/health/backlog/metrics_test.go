package backlog

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/ident"
)

// expectMetric compares the number and the sum of the leader's series.
func (r *rig) expectMetric(name string, series int, sum float64) {
	r.t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(Collector(r.leader.Stats))
	families, err := registry.Gather()
	r.check(err)
	n, got := 0, 0.0
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "objstore_backlog_"+name {
				n, got = n+1, got+m.GetGauge().GetValue()+m.GetCounter().GetValue()
			}
		}
	}
	if n != series || got != sum {
		r.t.Errorf("%s: %d series add up to %g, want %d and %g", name, n, got, series, sum)
	}
}

func TestOnlyALeaderThatCanReadAGroupExportsIt(t *testing.T) {
	withRig(t, func(r *rig) {
		r.create("a", 1, "hook")
		r.put("a")
		r.remove("a")
		r.create("a", 1, "hook")
		r.put("a")
		r.create("b", 2, "hook")
		r.leader.refresh(r.t.Context())
		r.expectMetric("changes", 3, 3)
		for _, m := range r.leader.Stats().Backlogs {
			if _, err := ident.Parse(m.BucketLabel); err != nil {
				t.Errorf("bucket %s has the label %q, which is no ID", m.Bucket, m.BucketLabel)
			}
		}
		r.labelsByName = true // The deleted bucket now shares its successor's series.
		r.expectMetric("changes", 2, 3)
		r.leads = []ident.Group{2}
		r.expectMetric("changes", 1, 0)
		r.silent = 2
		r.leader.refresh(r.t.Context())
		r.expectMetric("changes", 0, 0)
		r.expectMetric("unknown_groups", 1, 1)
	})
}

func TestTheLimitOfSeriesKeepsTheWorstBacklogs(t *testing.T) {
	withRig(t, func(r *rig) {
		for i := range maxExported {
			r.create(fmt.Sprint("b", i), 1, "bus", "hook")
		}
		r.create("z", 1, "hook")
		r.put("z")
		r.fail("z", "hook")
		r.leader.refresh(r.t.Context())
		r.expectMetric("failing", maxExported, 1)
		r.expectMetric("errors_total", maxExported, 3)
		r.expectMetric("metrics_omitted", 1, maxExported+1)
	})
}

func TestWithoutTargetsOnlyALeftoverSubscriberCausesQueries(t *testing.T) {
	withRig(t, func(r *rig) {
		clear(r.v.Targets)
		r.leader.refresh(r.t.Context())
		if r.queries > 0 {
			t.Errorf("%d queries", r.queries)
		}
		r.create("a", 1, "hook")
		r.fail("a", "hook")
		r.leader.refresh(r.t.Context())
		r.expectMetric("failing", 1, 1)
	})
}
