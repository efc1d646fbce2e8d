package meter

import (
	"math"
	"time"
)

// The bucket bounds are part of the internode format. Each is 19% above the one before, which limits a percentile's error.
const (
	Buckets            = 100
	bucketsPerDoubling = 4
	shortest           = 50 * time.Microsecond
)

// Histogram counts durations. Bucket i starts at 50 µs × 2^(i/4). The first bucket also counts shorter durations, and the last,
// at 24 minutes, all longer ones.
type Histogram [Buckets]uint64

func bucketOf(d time.Duration) int {
	doublings := math.Log2(float64(max(d, shortest)) / float64(shortest))
	return min(int(doublings*bucketsPerDoubling), Buckets-1)
}

// Count returns the number of durations.
func (h *Histogram) Count() (n uint64) {
	for _, c := range h {
		n += c
	}
	return n
}

// Quantile estimates, in seconds, the duration that the share q of all durations does not exceed. It is 0 for an empty histogram.
func (h *Histogram) Quantile(q float64) float64 {
	rank := math.Ceil(q * float64(h.Count()))
	for i, c := range h {
		if c > 0 && rank <= float64(c) {
			within := (rank - 0.5) / float64(c) // assumes that a bucket's durations are evenly spaced
			return shortest.Seconds() * math.Exp2((float64(i)+within)/bucketsPerDoubling)
		}
		rank -= float64(c)
	}
	return 0
}
