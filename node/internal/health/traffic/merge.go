package traffic

import (
	"math"
	"time"

	"objstore/admin"
	"objstore/internal/edge/meter"
)

// answer is one node's report, or the reason why there is none.
type answer reply[report]

// newest returns the number of the step, counted from origin, whose end is closest to that of the newest sample.
func (a *answer) newest(origin time.Time) int64 {
	return int64(math.Round(float64(a.made.Sub(origin)-a.report.age) / float64(step)))
}

// total is the sum of the nodes' samples of one step.
type total struct {
	nodes         int
	counts        meter.Counts
	reads, writes meter.Histogram
}

// merge sums the reports. Step n ends at origin + n × step.
func merge(origin time.Time, answers []answer) admin.Traffic {
	t := admin.Traffic{StepSeconds: int(step / time.Second), Samples: []admin.TrafficSample{}, Nodes: make([]admin.NodeTraffic, len(answers))}
	// The last step is the newest that every node has finished. A later one would lack some nodes, and so show a false dip.
	first, last := int64(math.MaxInt64), int64(math.MaxInt64)
	for i, a := range answers {
		t.Nodes[i] = a.describe()
		if a.report != nil {
			newest := a.newest(origin)
			first, last = min(first, newest-int64(len(a.report.samples))+1), min(last, newest)
		}
	}
	if last == math.MaxInt64 {
		return t
	}
	// Likewise, a node that is a step ahead has already dropped the oldest step.
	for _, a := range answers {
		if a.report != nil {
			first = max(first, a.newest(origin)-maxSamples+1)
		}
	}
	totals := make([]total, max(last-first+1, 0))
	for _, a := range answers {
		if a.report == nil {
			continue
		}
		oldest := a.newest(origin) - int64(len(a.report.samples)) + 1
		for n := max(first, oldest); n <= last; n++ {
			totals[n-first].add(&a.report.samples[n-oldest])
		}
	}
	for i := range totals {
		t.Samples = append(t.Samples, totals[i].rates(origin.Add(time.Duration(first+int64(i))*step)))
	}
	return t
}

func (t *total) add(s *sample) {
	t.nodes++
	for i, c := range s.counts {
		t.counts[i] += c
	}
	for _, k := range s.reads {
		t.reads[k.index] += k.count
	}
	for _, k := range s.writes {
		t.writes[k.index] += k.count
	}
}

func (t *total) rates(end time.Time) admin.TrafficSample {
	rate := func(c meter.Counter) float64 { return float64(t.counts[c]) / step.Seconds() }
	return admin.TrafficSample{Time: end.UTC(), Nodes: t.nodes,
		ReceivedBytes: rate(meter.HTTPReceived) + rate(meter.RDMAReceived), SentBytes: rate(meter.HTTPSent) + rate(meter.RDMASent),
		Requests: rate(meter.Requests), ServerErrors: rate(meter.ServerErrors), MovedBytes: rate(meter.MovedBytes),
		Reads: latency(&t.reads), Writes: latency(&t.writes)}
}

func latency(h *meter.Histogram) admin.Latency {
	return admin.Latency{Count: h.Count(), P50Seconds: h.Quantile(0.5), P99Seconds: h.Quantile(0.99)}
}

func (a *answer) describe() admin.NodeTraffic {
	n, r := a.node, a.report
	if r == nil {
		return n
	}
	n.ClientRDMA, n.ClientHTTP = r.rdma.export(), r.http.export()
	for _, p := range r.peers {
		n.Peers = append(n.Peers, admin.PeerTraffic{Node: uint32(p.node), RDMA: p.rdma.export(), TCP: p.tcp.export()})
	}
	for _, e := range r.events {
		c := admin.ReasonCount{Reason: e.Reason, Total: e.total, Recent: e.recent}
		switch e.Kind {
		case meter.Fallback:
			n.Fallbacks = append(n.Fallbacks, c)
		case meter.Decline:
			n.Declines = append(n.Declines, c)
		case meter.Failure:
			n.Failures = append(n.Failures, c)
		}
	}
	return n
}

func (f flow) export() admin.Flow {
	return admin.Flow{TotalBytes: f.total, BytesPerSecond: float64(f.perSecond)}
}
