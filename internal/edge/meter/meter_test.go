package meter

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestQuantilesAreWithinOneBucketOfTheTruth(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var m Meter
		durations, spread := make([]time.Duration, 1+r.IntN(300)), 24*r.Float64()
		for i := range durations {
			durations[i] = time.Duration(float64(shortest) * math.Exp2(spread*r.Float64()))
			m.Request("GetObject", 200, durations[i])
		}
		slices.Sort(durations)
		h := m.Read().Reads
		for _, q := range []float64{0.5, 0.99} {
			want := durations[int(math.Ceil(q*float64(len(durations))))-1].Seconds()
			if got := h.Quantile(q); got > want*1.19 || got < want/1.19 {
				t.Fatalf("seed %d: quantile %v is %v, want %v", seed, q, got, want)
			}
		}
	}
}

func TestExtremeDurationsFallInTheOuterBuckets(t *testing.T) {
	for d, want := range map[time.Duration]int{-time.Second: 0, 0: 0, 101 * time.Microsecond: 4, math.MaxInt64: Buckets - 1} {
		if got := bucketOf(d); got != want {
			t.Errorf("%v is in bucket %d, want %d", d, got, want)
		}
	}
	if got := new(Histogram).Quantile(0.5); got != 0 {
		t.Errorf("the median of nothing is %v", got)
	}
}

func TestRequestsAreClassified(t *testing.T) {
	var m Meter
	for op, status := range map[string]int{"GetObject": 404, "PutObject": 503, "UploadPart": 200, "HeadObject": 500, "GetBucketWebsite": 501} {
		m.Request(op, status, time.Millisecond)
	}
	r := m.Read()
	if r.Counts != (Counts{Requests: 5, ServerErrors: 2}) || r.Reads.Count() != 1 || r.Writes.Count() != 2 {
		t.Errorf("counts %v, %d reads, %d writes", r.Counts, r.Reads.Count(), r.Writes.Count())
	}
}

func TestAReadingIsACopyWithoutZeros(t *testing.T) {
	var m Meter
	m.Peer(2)
	m.Event(Fallback, "stalled", 0)
	m.Event(Fallback, "peer", 2)
	r := m.Read()
	m.Event(Fallback, "peer", 1)
	if len(r.Peers) != 0 || !maps.Equal(r.Events, map[Event]uint64{{Fallback, "peer"}: 2}) {
		t.Errorf("peers %v, events %v", r.Peers, r.Events)
	}
}
