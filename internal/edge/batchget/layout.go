package batchget

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

const (
	// Alignment is the boundary, in bytes, at which a body starts if its entry has no At.
	Alignment = 64
	// NoLimit is the limit of a request with neither a capacity nor an RDMA token.
	NoLimit = math.MaxInt64
)

// Layout sets At in each successful result, given its Length, and returns the sum of the lengths.
// The entries must be valid.
//
// If it succeeds, all bodies lie within the first limit bytes of the buffer and no two overlap.
// A failed entry takes no space and is not checked, so an error reveals nothing about its object.
func Layout(entries []Entry, results []Result, limit int64) (total int64, err error) {
	var end, needed uint64 // both stay below 2^63, so the sums below cannot wrap
	overrun, ascending := -1, true
	for i := range results {
		r := &results[i]
		if !r.OK() {
			continue
		}
		at := (end + Alignment - 1) / Alignment * Alignment
		if explicit := entries[i].At; explicit != nil {
			at = uint64(*explicit)
		} else if r.Length == 0 {
			at = min(at, max(end, uint64(limit))) // padding alone does not overrun the buffer
		}
		ascending = ascending && at >= end
		if end = at + uint64(r.Length); end > math.MaxInt64 {
			return 0, fmt.Errorf("entry %d (%d bytes at %d) ends beyond any buffer", i, r.Length, at)
		}
		if end > uint64(limit) && overrun < 0 {
			overrun = i
		}
		r.At, needed = int64(at), max(needed, end)
		total += r.Length
	}
	if overrun >= 0 {
		return 0, fmt.Errorf("%s does not fit: the buffer has %d bytes and the batch needs %d",
			describe(results, overrun), limit, needed)
	}
	if !ascending {
		if err := checkOverlap(results); err != nil {
			return 0, err
		}
	}
	return total, nil
}

func checkOverlap(results []Result) error {
	order := make([]int, 0, len(results))
	for i := range results {
		if results[i].OK() && results[i].Length > 0 {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(results[a].At, results[b].At), a-b)
	})
	for i := 1; i < len(order); i++ {
		if a, b := order[i-1], order[i]; results[a].At+results[a].Length > results[b].At {
			return fmt.Errorf("%s overlaps %s", describe(results, a), describe(results, b))
		}
	}
	return nil
}

func describe(results []Result, i int) string {
	return fmt.Sprintf("entry %d (%d bytes at %d)", i, results[i].Length, results[i].At)
}
