package overview

import (
	"fmt"
	"math"
	"slices"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/ident"
)

// startSamples is how many incomplete samples at the start are dropped, because nodes never start at the same moment.
const startSamples = 5

// traffic is the part of the page with the charts.
type traffic struct {
	Period  string
	Partial string // says how many nodes are included, unless all are
	Charts  []chart
	Notes   []string // about what the charts leave out
	Problem string   // why there are no charts
}

func newTraffic(t *admin.Traffic, problem string) traffic {
	switch {
	case t == nil:
		return traffic{Problem: "The traffic is unknown. " + problem}
	case !slices.ContainsFunc(t.Samples, func(s admin.TrafficSample) bool { return s.Nodes > 0 }):
		return traffic{Problem: "There are no samples yet. The charts appear in a few seconds."}
	}
	silent := slices.DeleteFunc(slices.Clone(t.Nodes), func(n admin.NodeTraffic) bool { return n.Error == "" })
	answered, samples := len(t.Nodes)-len(silent), t.Samples
	if first := slices.IndexFunc(samples, func(s admin.TrafficSample) bool { return s.Nodes >= answered }); 0 < first && first <= startSamples {
		samples = samples[first:]
	}
	axis := newTimeline(samples)
	view := traffic{Period: "Last " + ui.Plural(int64(axis.period.Minutes()), "minute"), Charts: []chart{
		throughputChart(axis),
		axis.chart("requests", "Requests", "No requests", requestScale(),
			series{"All", "series-1", func(s admin.TrafficSample) float64 { return s.Requests }, true},
			series{"Server errors", "series-error", func(s admin.TrafficSample) float64 { return s.ServerErrors }, true}),
		latencyChart(axis, "reads", "Read latency", func(s admin.TrafficSample) admin.Latency { return s.Reads }),
		latencyChart(axis, "writes", "Write latency", func(s admin.TrafficSample) admin.Latency { return s.Writes }),
	}}
	if axis.period.Minutes() == 1 {
		view.Period = "Last minute"
	}
	if len(silent) > 0 {
		view.Partial = fmt.Sprintf("Only %d of %d nodes", answered, len(t.Nodes))
		view.Notes = append(view.Notes, sentence(fmt.Sprintf("node %s is not included: %s", silent[0].Name, ident.CallCause(silent[0].Error))))
	}
	if shaded := axis.bands(answered); len(shaded) > 0 {
		view.Notes = append(view.Notes, "The shaded part lacks the traffic of nodes that started later.")
		for i := range view.Charts {
			view.Charts[i].Shaded = shaded
		}
	}
	return view
}

func throughputChart(axis timeline) chart {
	lines := []series{
		{"In", "series-1", func(s admin.TrafficSample) float64 { return s.ReceivedBytes }, true},
		{"Out", "series-2", func(s admin.TrafficSample) float64 { return s.SentBytes }, true},
	}
	if slices.ContainsFunc(axis.samples, func(s admin.TrafficSample) bool { return s.MovedBytes > 0 }) {
		lines = append(lines, series{"Moves", "series-3", func(s admin.TrafficSample) float64 { return s.MovedBytes }, false})
	}
	return axis.chart("throughput", "Throughput", "No uploads or downloads", byteScale(), lines...)
}

func latencyChart(axis timeline, id, title string, of func(admin.TrafficSample) admin.Latency) chart {
	percentile := func(seconds func(admin.Latency) float64) func(admin.TrafficSample) float64 {
		return func(s admin.TrafficSample) float64 {
			if of(s).Count == 0 {
				return math.NaN()
			}
			return seconds(of(s))
		}
	}
	return axis.chart(id, title, "No "+id, latencyScale(),
		series{"p50", "series-1", percentile(func(l admin.Latency) float64 { return l.P50Seconds }), true},
		series{"p99", "series-4", percentile(func(l admin.Latency) float64 { return l.P99Seconds }), false})
}

func byteScale() scale {
	return scale{least: 1 << 10, units: []unit{{1 << 10, " KiB/s"}, {1 << 20, " MiB/s"}, {1 << 30, " GiB/s"}, {1 << 40, " TiB/s"}},
		format: ui.Rate}
}

func requestScale() scale {
	return scale{least: 2, units: []unit{{1, "/s"}}, format: func(v float64) string { return number(v) + "/s" }}
}

func latencyScale() scale {
	return scale{least: 0.001, units: []unit{{0.001, " ms"}, {1, " s"}}, format: func(seconds float64) string {
		if seconds >= 1 {
			return number(seconds) + " s"
		}
		return number(1000*seconds) + " ms"
	}}
}

// number keeps one decimal below 10.
func number(v float64) string {
	if v < 10 {
		return humanize.Commaf(math.Round(10*v) / 10)
	}
	return humanize.Commaf(math.Round(v))
}
