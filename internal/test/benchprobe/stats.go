package benchprobe

import (
	"fmt"
	"math"
	"slices"
)

// Median returns 0 for no values.
func Median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	v = slices.Sorted(slices.Values(v))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// Interval formats the geometric mean of ratios with its 95 % confidence interval, as in
// "1.020 (0.990 to 1.051)". It is empty for fewer than three. Each ratio should come from two
// adjacent runs, so that a drift of the machine's speed cancels out.
func Interval(ratios []float64) string {
	n := float64(len(ratios))
	if n < 3 {
		return ""
	}
	var mean, variance float64
	for _, r := range ratios {
		mean += math.Log(r) / n
	}
	for _, r := range ratios {
		variance += (math.Log(r) - mean) * (math.Log(r) - mean) / (n - 1)
	}
	t := 1.96 + 2.3/(n-1) + 4.7/((n-1)*(n-1)) // Student's t, to within 2 %
	margin := t * math.Sqrt(variance/n)
	return fmt.Sprintf("%.3f (%.3f to %.3f)", math.Exp(mean), math.Exp(mean-margin), math.Exp(mean+margin))
}
