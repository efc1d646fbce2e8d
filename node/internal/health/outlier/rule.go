package outlier

import "slices"

const (
	minParts = 3 // of two parts, neither is a minority
	factor   = 4 // by which an outlier is worse than its peers
)

// measure summarizes the recent samples of one part. Lower is better, and Typical <= High.
type measure struct {
	Typical float64 `json:"typical"`
	High    float64 `json:"high"`
}

// outliers returns the parts whose typical value exceeds both floor and factor times the median of
// the high values. Comparing a part's usual state with the bad moments of the others keeps a noisy,
// overloaded cluster from having outliers. Only a minority can exceed a median.
//
// The limit is halved for a part that is already set aside, so that one near the limit does not flap.
// If too few parts are measured, none becomes an outlier, and the floor alone keeps one aside.
func outliers[K comparable](parts map[K]measure, floor float64, aside func(K) bool) (found []K) {
	limit, enough := floor, len(parts) >= minParts
	if enough {
		var highs []float64
		for _, m := range parts {
			highs = append(highs, m.High)
		}
		slices.Sort(highs)
		limit = max(floor, factor*highs[len(highs)/2])
	}
	for id, m := range parts {
		if (enough && m.Typical > limit) || (aside(id) && m.Typical > limit/2) {
			found = append(found, id)
		}
	}
	return found
}
