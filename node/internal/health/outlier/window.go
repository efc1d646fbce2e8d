package outlier

import "slices"

const (
	windowSize = 30 // samples
	minActive  = 3  // samples with work, below which a drive is not compared
	idle       = -1 // the sample of a drive that had no work
)

// window holds the latest samples, oldest first.
type window []float64

func (w window) with(sample float64) window {
	return append(w[max(0, len(w)+1-windowSize):], sample)
}

// delay summarizes durations. Idle samples count as fast for Typical, so that one late write does not
// condemn a quiet drive. They do not count for High, because doing nothing proves no speed.
func (w window) delay() (m measure, known bool) {
	sorted := slices.Sorted(slices.Values(w))
	first, _ := slices.BinarySearch(sorted, 0)
	active := sorted[first:]
	if len(w) < windowSize || len(active) < minActive {
		return measure{}, false
	}
	return measure{Typical: max(0, lowerMedian(sorted)), High: active[len(active)*9/10]}, true
}

// loss returns the mean of the samples without the worst, which may be one short interruption.
func (w window) loss() float64 {
	var sum, worst float64
	for _, sample := range w {
		sum, worst = sum+sample, max(worst, sample)
	}
	return (sum - worst) / (windowSize - 1)
}

// lowerMedian sorts values. It returns 0 for fewer than two: one link does not say which end is bad.
func lowerMedian(values []float64) float64 {
	if len(values) < 2 {
		return 0
	}
	slices.Sort(values)
	return values[(len(values)-1)/2]
}
