package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

// testTraffic has n samples of two nodes. The last is at 12:00:00.
func testTraffic(n int, fill func(int, *admin.TrafficSample)) *admin.Traffic {
	t := &admin.Traffic{StepSeconds: 2, Nodes: []admin.NodeTraffic{{Node: 1, Name: "n1"}, {Node: 2, Name: "n2"}}}
	for i := range n {
		s := admin.TrafficSample{Time: time.Date(2026, 1, 1, 12, 0, 2*(i+1-n), 0, time.UTC), Nodes: 2}
		if fill != nil {
			fill(i, &s)
		}
		t.Samples = append(t.Samples, s)
	}
	return t
}

func labels(ticks []tick) string {
	var all []string
	for _, t := range ticks {
		all = append(all, t.Label)
	}
	return strings.Join(all, "|")
}

func TestAxesHaveRoundTicks(t *testing.T) {
	for _, c := range []struct {
		scale scale
		peak  float64
		want  string
	}{
		{byteScale(), 3, "0|0.5 KiB/s|1 KiB/s"},
		{byteScale(), 17 << 20, "0|5 MiB/s|10 MiB/s|15 MiB/s|20 MiB/s"},
		{byteScale(), 1010 << 20, "0|500 MiB/s|1,000 MiB/s|1,500 MiB/s"},
		{byteScale(), 1.2 * gib, "0|0.5 GiB/s|1 GiB/s|1.5 GiB/s"},
		{requestScale(), 40, "0|10/s|20/s|30/s|40/s"},
		{requestScale(), 41_000, "0|20,000/s|40,000/s|60,000/s"},
		{latencyScale(), 0.0002, "0|0.5 ms|1 ms"},
		{latencyScale(), 0.079, "0|20 ms|40 ms|60 ms|80 ms"},
		{latencyScale(), 2.5, "0|1 s|2 s|3 s"},
	} {
		if ticks, _ := c.scale.axis(c.peak); labels(ticks) != c.want {
			t.Errorf("peak %v: got %s, want %s", c.peak, labels(ticks), c.want)
		}
	}
}

func TestAxesFitEveryPeak(t *testing.T) {
	for _, s := range []scale{byteScale(), requestScale(), latencyScale()} {
		for peak := s.least; peak < 1e14; peak *= 1.07 {
			if ticks, top := s.axis(peak); top < peak*(1-1e-9) || top > 1.5*peak || len(ticks) < 3 || len(ticks) > 5 {
				t.Fatalf("peak %v: top %v, ticks %s", peak, top, labels(ticks))
			}
		}
	}
}

func TestPeriodGrowsWithTheSamples(t *testing.T) {
	for samples, want := range map[int]string{
		1:   "Last minute 11:59:15|11:59:30|11:59:45",
		40:  "Last 2 minutes 11:58:30|11:59:00|11:59:30",
		150: "Last 5 minutes 11:56|11:57|11:58|11:59",
	} {
		view := newTraffic(testTraffic(samples, nil), "")
		if got := view.Period + " " + labels(view.Charts[0].Times); got != want {
			t.Errorf("%d samples: got %s, want %s", samples, got, want)
		}
	}
}

func TestLinesHaveGapsWhereNothingIsKnown(t *testing.T) {
	view := newTraffic(testTraffic(7, func(i int, s *admin.TrafficSample) {
		s.Requests = []float64{40, 20, 0, 10, 0, 0, 30}[i]
		s.Nodes = []int{2, 2, 0, 2, 0, 2, 2}[i]
		if i < 2 {
			s.Reads = admin.Latency{Count: 1, P50Seconds: 0.002, P99Seconds: 0.004}
		}
	}), "")
	requests, p50 := view.Charts[1].Lines[0], view.Charts[2].Lines[0]
	if requests.Path != "M80,0 83.33,50M96.67,100 100,25" || requests.Dots != "M90,75h0M100,25h0" || requests.Current != "30/s" {
		t.Errorf("requests: %+v", requests)
	}
	if p50.Path != "M80,50 83.33,50" || p50.Current != "–" {
		t.Errorf("a step without reads has a latency: %+v", p50)
	}
	var idle []string
	for _, c := range view.Charts {
		idle = append(idle, c.Idle)
	}
	if !slices.Equal(idle, []string{"No uploads or downloads", "", "", "No writes"}) {
		t.Errorf("idle texts: %q", idle)
	}
}

func TestChartsSayWhichNodesTheyLack(t *testing.T) {
	startedAt := func(sample int) *admin.Traffic {
		return testTraffic(31, func(i int, s *admin.TrafficSample) { s.Nodes = 1 + min(i/sample, 1) })
	}
	silent := startedAt(99)
	silent.Nodes[1].Error = "no answer"
	for _, c := range []struct {
		traffic *admin.Traffic
		want    string
	}{
		{startedAt(2), "[]  []"},
		{startedAt(15), "[{0 50}]  [The shaded part lacks the traffic of nodes that started later.]"},
		{silent, "[] Only 1 of 2 nodes [Node n2 is not included: no answer.]"},
	} {
		view := newTraffic(c.traffic, "")
		if got := fmt.Sprintf("%v %s %v", view.Charts[0].Shaded, view.Partial, view.Notes); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
