package backlog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

const (
	sampleInterval = 5 * time.Second
	maxExported    = 500 // backlogs of one node
)

// Stats is what one node exports.
type Stats struct {
	Backlogs      []Measured // those that need attention first
	Omitted       int
	UnknownGroups int
}

// Measured is a backlog with the counters of this node's deliveries.
type Measured struct {
	admin.Backlog
	BucketLabel              string // It stands for the bucket in metrics.
	Delivered, Bytes, Errors uint64
}

// sample is the last reading of the groups that this node led. It is immutable.
type sample struct {
	backlogs   []admin.Backlog
	omitted    int
	unanswered []admin.UnansweredGroup
}

// Run reads the backlogs until ctx ends. A scrape needs no credentials, so it must cause no query.
func (s *Service) Run(ctx context.Context) {
	defer s.checks.running.Wait()
	for retry.Pause(ctx, cadence.Align(sampleInterval)) {
		s.refresh(ctx)
	}
}

func (s *Service) refresh(ctx context.Context) {
	next := new(sample)
	replicated := map[string][]ident.ID{}
	if v := s.deps.Source.View(); len(v.Targets) > 0 || s.Delivering() {
		next.unanswered = s.eachBacklog(ctx, v, s.deps.Leads(), func(b *admin.Backlog) {
			if bucket := v.Buckets[b.Bucket]; bucket != nil && checksDestination(b) {
				replicated[b.Target] = append(replicated[b.Target], bucket.ID)
			}
			if next.backlogs = append(next.backlogs, *b); len(next.backlogs) == 2*maxExported {
				next.keepWorst()
			}
		})
		next.keepWorst()
	}
	s.sample.Store(next)
	s.checks.start(ctx, replicated, s.checkDestination)
}

func (s *sample) keepWorst() {
	slices.SortFunc(s.backlogs, func(a, b admin.Backlog) int {
		return cmp.Or(condition.CompareBacklogStates(a.State, b.State), cmp.Compare(b.AgeSeconds, a.AgeSeconds),
			cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Target, b.Target))
	})
	kept := min(len(s.backlogs), maxExported)
	s.backlogs, s.omitted = s.backlogs[:kept], s.omitted+len(s.backlogs)-kept
}

// Stats returns the last reading, without the groups that this node has stopped leading since.
func (s *Service) Stats() (st Stats) {
	last := s.sample.Load()
	if len(last.backlogs)+len(last.unanswered) == 0 {
		return st
	}
	type labels struct{ kind, bucket, target string }
	leads, index := s.deps.Leads(), map[labels]int{}
	st.Omitted = last.omitted
	for _, g := range last.unanswered {
		if slices.Contains(leads, ident.Group(g.Group)) {
			st.UnknownGroups++
		}
	}
	for _, b := range last.backlogs {
		key := labels{string(b.Kind), s.deps.BucketLabel(b.BucketID, b.Bucket), b.Target}
		switch i, seen := index[key]; {
		case !slices.Contains(leads, ident.Group(b.Group)):
		case seen: // a deleted bucket of the same name; a repeated series would be an error
			m := &st.Backlogs[i]
			m.Pending += b.Pending
			m.Missed += b.Missed
			m.LogBytes += b.LogBytes
			m.AgeSeconds = max(m.AgeSeconds, b.AgeSeconds)
		default:
			index[key], st.Backlogs = len(st.Backlogs), append(st.Backlogs, Measured{Backlog: b, BucketLabel: key.bucket})
		}
	}
	v := s.deps.Source.View()
	for _, f := range s.deps.Facts() {
		if bucket := v.ByID[f.Bucket]; bucket != nil {
			if i, ok := index[labels{f.Kind.String(), s.deps.BucketLabel(bucket.ID.String(), bucket.Name), f.Target}]; ok {
				st.Backlogs[i].Delivered = f.Delivered
				st.Backlogs[i].Bytes = f.Bytes
				st.Backlogs[i].Errors = f.Errors
			}
		}
	}
	return st
}

type collector struct {
	stats            func() Stats
	series           []series
	omitted, unknown *prometheus.Desc
}

// series is a metric that each backlog has.
type series struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*Measured) uint64
}

// Collector exports the result of Service.Stats.
func Collector(stats func() Stats) prometheus.Collector {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"kind", "bucket", "target"}, nil)
	}
	return &collector{stats: stats,
		omitted: prometheus.NewDesc("objstore_backlog_metrics_omitted", "Backlogs led by this node that have no metrics, because of the limit.", nil, nil),
		unknown: prometheus.NewDesc("objstore_backlog_unknown_groups", "Groups led by this node whose backlogs it could not read.", nil, nil),
		series: []series{
			{desc("objstore_backlog_changes", "Logged changes that wait for delivery, before any filter."), gauge,
				func(m *Measured) uint64 { return m.Pending }},
			{desc("objstore_backlog_age_seconds", "Age of the oldest waiting change or unfinished walk."), gauge,
				func(m *Measured) uint64 { return uint64(m.AgeSeconds) }},
			{desc("objstore_backlog_log_bytes", "Size of the bucket's change log, which its backlogs share."), gauge,
				func(m *Measured) uint64 { return m.LogBytes }},
			{desc("objstore_backlog_missed_changes", "Changes that were dropped undelivered, until a walk has copied them or they are acknowledged."), gauge,
				func(m *Measured) uint64 { return m.Missed }},
			{desc("objstore_backlog_failed_keys", "Keys and skipped versions that replication has not copied."), gauge,
				func(m *Measured) uint64 { return m.Failed }},
			{desc("objstore_backlog_failing", "1 while deliveries fail."), gauge,
				func(m *Measured) uint64 { return flag(m.State == admin.BacklogFailing) }},
			{desc("objstore_backlog_paused", "1 while replication is paused by an operator or a recovery."), gauge,
				func(m *Measured) uint64 { return flag(m.PausedBy != "" && m.PausedBy != admin.PausedByRule) }},
			{desc("objstore_backlog_walking", "1 while replication compares the bucket with its copy."), gauge,
				func(m *Measured) uint64 { return flag(m.Walk != nil) }},
			{desc("objstore_backlog_delivered_total", "Deliveries that the target has acknowledged."), counter,
				func(m *Measured) uint64 { return m.Delivered }},
			{desc("objstore_backlog_copied_bytes_total", "Object bytes that replication has copied."), counter,
				func(m *Measured) uint64 { return m.Bytes }},
			{desc("objstore_backlog_errors_total", "Failed attempts to deliver."), counter,
				func(m *Measured) uint64 { return m.Errors }},
		}}
}

func flag(on bool) uint64 {
	if on {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	out <- c.omitted
	out <- c.unknown
	for _, s := range c.series {
		out <- s.desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	st := c.stats()
	out <- prometheus.MustNewConstMetric(c.omitted, prometheus.GaugeValue, float64(st.Omitted))
	out <- prometheus.MustNewConstMetric(c.unknown, prometheus.GaugeValue, float64(st.UnknownGroups))
	for _, m := range st.Backlogs {
		for _, s := range c.series {
			out <- prometheus.MustNewConstMetric(s.desc, s.kind, float64(s.value(&m)), string(m.Kind), m.BucketLabel, m.Target)
		}
	}
}
