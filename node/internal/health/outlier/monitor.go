package outlier

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	reportInterval = time.Second
	callTimeout    = 3 * time.Second
	listTTL        = 15 * time.Second // without a leader that answers, nothing stays set aside
)

// Activity is the state of a local drive at one moment.
type Activity struct {
	Oldest time.Duration // the age of the oldest operation in flight
	Done   uint64        // changes whenever an operation ends
}

// Config is what a Monitor needs. Only Caller and Probe may block.
type Config struct {
	Self   ident.Node
	View   func() *cluster.View
	Leader func() ident.Node // of group 0, or 0
	Caller wire.Caller
	Path   func(ident.Node) wire.Path
	// Segments returns the TCP segments that were sent to a peer, and lost, since the last call.
	Segments func(ident.Node) (sent, lost int)
	Drives   func() map[ident.Drive]Activity
	Probe    func(context.Context, ident.Drive) error // makes one small durable write
	Log      *slog.Logger
}

// Monitor measures for one node, and keeps that node's copy of the list.
type Monitor struct {
	cfg  Config
	list atomic.Pointer[[]Slow]
	mu   struct {
		sync.Mutex
		drives map[ident.Drive]measure
		links  map[ident.Node]link
		judge  judge

		nextSample time.Time
	}
}

// New returns a Monitor that sets nothing aside before Run.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg}
	m.list.Store(new([]Slow))
	m.mu.links, m.mu.judge.reports = map[ident.Node]link{}, map[ident.Node]report{}
	return m
}

// List returns the parts that are set aside. The caller must not change it.
func (m *Monitor) List() []Slow { return *m.list.Load() }

// IsAside reports whether a drive or its node is set aside.
func (m *Monitor) IsAside(node ident.Node, drive ident.Drive) bool {
	return Covers(m.List(), node, drive)
}

// Avoids is IsAside for this node's requests. Even on a slow node, the local drives are the nearest.
func (m *Monitor) Avoids(node ident.Node, drive ident.Drive) bool {
	if node == m.cfg.Self {
		return has(m.List(), Part{node, drive})
	}
	return m.IsAside(node, drive)
}

// Run measures and reports until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.sampleDrives(ctx) })
	for i := range watchedPeers {
		wg.Go(func() { m.sampleLink(ctx, i) })
	}
	for answered := time.Now(); retry.Pause(ctx, cadence.Align(reportInterval)); {
		if list, err := m.exchange(ctx); err == nil {
			answered = time.Now()
			m.publish(list)
		} else if time.Since(answered) > listTTL {
			m.publish(nil)
		}
	}
}

// exchange gives this node's report to the leader, and returns the leader's list.
func (m *Monitor) exchange(ctx context.Context) (list []Slow, err error) {
	leader := m.cfg.Leader()
	if leader == 0 {
		return nil, oerr.Errorf("outlier.exchange", oerr.Unavailable, "group 0 has no known leader")
	}
	m.mu.Lock()
	req, err := json.Marshal(report{Drives: m.mu.drives, Links: m.mu.links})
	m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reply, err := m.cfg.Caller.Call(ctx, leader, wire.MethodOutliers, req)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if leader == m.cfg.Self {
		return m.mu.judge.next(m.cfg.View(), m.List(), time.Now()), nil
	}
	m.mu.judge.since = nil
	err = json.Unmarshal(reply, &list)
	return list, err
}

// Handle serves wire.MethodOutliers.
func (m *Monitor) Handle(_ context.Context, from wire.Peer, req []byte) ([]byte, error) {
	r := report{received: time.Now()}
	if err := json.Unmarshal(req, &r); err != nil {
		return nil, oerr.E("outlier.report", oerr.InvalidArgument, err)
	}
	m.mu.Lock()
	m.mu.judge.reports[from.Node] = r
	m.mu.Unlock()
	return json.Marshal(m.List())
}

func (m *Monitor) publish(list []Slow) {
	before := *m.list.Swap(&list)
	for _, s := range list {
		if !has(before, s.Part) {
			m.cfg.Log.Warn("a slow drive or node is set aside", "node", s.Node, "drive", s.Drive,
				"delay_seconds", s.DelaySeconds, "loss", s.Loss)
		}
	}
	for _, s := range before {
		if !has(list, s.Part) {
			m.cfg.Log.Info("a drive or node is no longer set aside", "node", s.Node, "drive", s.Drive)
		}
	}
}

// Collector returns a metric with a series for each part in list, which is usually Monitor.List.
func Collector(list func() []Slow) prometheus.Collector {
	desc := prometheus.NewDesc("objstore_cluster_slow",
		"1 for each drive or node that is set aside because it is far slower than its peers. The drive is 0 for a whole node.",
		[]string{"node_id", "drive"}, nil)
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		for _, s := range list() {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, 1, fmt.Sprint(s.Node), fmt.Sprint(s.Drive))
		}
	})
}
