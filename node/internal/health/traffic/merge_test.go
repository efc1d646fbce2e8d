package traffic

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/edge/meter"
	"objstore/internal/ident"
)

func randomSample(r *rand.Rand) (s sample) {
	for i := range s.counts {
		s.counts[i] = r.Uint64N(1 << 32)
	}
	for i := range uint8(20) {
		if r.IntN(2) == 0 {
			s.reads = append(s.reads, bucket{5 * i, 1 + r.Uint64N(1000)})
		} else {
			s.writes = append(s.writes, bucket{5*i + 4, 1 + r.Uint64N(1000)})
		}
	}
	return s
}

func randomReport(r *rand.Rand, samples, peers int) *report {
	someFlow := func() flow { return flow{r.Uint64N(1 << 50), r.Uint64N(1 << 32)} }
	rep := &report{age: time.Duration(r.Int64N(step.Milliseconds())) * time.Millisecond, rdma: someFlow(), http: someFlow()}
	for range samples {
		rep.samples = append(rep.samples, randomSample(r))
	}
	for i := range peers {
		rep.peers = append(rep.peers, peerFlows{ident.Node(i + 1), someFlow(), someFlow()})
	}
	for kind := range meter.EventKind(r.IntN(4)) {
		rep.events = append(rep.events, eventCount{meter.Event{Kind: kind, Reason: "reason"}, r.Uint64(), r.Uint64()})
	}
	return rep
}

// Nodes have started at different times, sample at different instants, and answer at different times.
//
//test:race-soak
func TestEachMergedSampleSumsTheClosestSampleOfEveryNode(t *testing.T) {
	origin := time.Unix(1_800_000_000, 0)
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		asked := origin.Add(time.Duration(r.Int64N(int64(time.Hour))))
		answers := []answer{{node: admin.NodeTraffic{Error: "down"}}}
		longest := 0
		for range 1 + r.IntN(5) {
			n := min(r.IntN(2*maxSamples), maxSamples)
			longest = max(longest, n)
			answers = append(answers, answer{report: randomReport(r, n, 0), made: asked.Add(time.Duration(r.Int64N(int64(gatherTimeout))))})
		}
		got := merge(origin, answers).Samples
		if len(got) < longest-2 || len(got) > maxSamples {
			t.Fatalf("seed %d: %d samples; the longest history has %d", seed, len(got), longest)
		}
		for i, s := range got {
			var want total
			complete := 0 // nodes that were running at the time
			for _, a := range answers[1:] {
				newest := a.made.Add(-a.report.age)
				for j := range a.report.samples {
					if end := newest.Add(-time.Duration(len(a.report.samples)-1-j) * step); end.Sub(s.Time).Abs() < step/2 {
						want.add(&a.report.samples[j])
					}
				}
				if n := len(a.report.samples); n == maxSamples || s.Time.After(newest.Add(-time.Duration(n)*step+step/2)) {
					complete++
				}
			}
			if !reflect.DeepEqual(s, want.rates(s.Time)) || s.Nodes != complete {
				t.Fatalf("seed %d: sample %d of %d is %+v, want %+v from %d nodes", seed, i, len(got), s, want.rates(s.Time), complete)
			}
			if i > 0 && s.Time.Sub(got[i-1].Time) != step {
				t.Fatalf("seed %d: a gap before sample %d", seed, i)
			}
		}
		if n := len(got); n > 0 && asked.Sub(got[n-1].Time) > step+step/2 {
			t.Fatalf("seed %d: the newest sample is %v old", seed, asked.Sub(got[n-1].Time))
		}
	}
}

func TestPercentilesComeFromTheSumOfTheHistograms(t *testing.T) {
	now := time.Now()
	node := func(requests int, took time.Duration) answer {
		var m meter.Meter
		for range requests {
			m.Request("GetObject", 200, took)
		}
		r := m.Read()
		return answer{report: &report{samples: []sample{difference(&meter.Reading{}, &r)}}, made: now}
	}
	s := merge(now, []answer{node(980, time.Millisecond), node(20, time.Second)}).Samples[0]
	if l := s.Reads; l.Count != 1000 || l.P50Seconds > 0.0012 || l.P99Seconds < 0.8 || s.Writes != (admin.Latency{}) || s.Requests != 500 {
		t.Errorf("%+v", s)
	}
}
