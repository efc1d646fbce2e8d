// Package rebuildtime estimates how long a cluster needs to restore its redundancy.
//
// The leaders of the metadata groups hand out the work, so each node reports on the groups that it
// leads. The target nodes work independently, so a rebuild ends with the slowest of them.
package rebuildtime

import (
	"objstore/cluster"
	"objstore/internal/ident"
)

// Report is one node's account of the groups that it leads. It is sent between nodes.
type Report struct {
	RowsPerSecond float64               `json:"rows_per_second,omitempty"` // repair rows that landed lately
	Counted       int                   `json:"counted,omitempty"`         // groups whose Target.LeftBytes are known
	Targets       map[ident.Node]Target `json:"targets,omitempty"`
}

// Target describes the unfinished moves to one node that restore redundancy.
type Target struct {
	DoneBytes      int64   `json:"done_bytes"`
	LeftBytes      int64   `json:"left_bytes"`
	BytesPerSecond float64 `json:"bytes_per_second"`
}

// Estimate returns the time until the pending repair rows and the rebuilds in v are done, at their
// recent rates. Work without a rate is left out, and makes the estimate partial. Counting a large
// group takes long; until then, each slot is taken to hold slotBytes.
func Estimate(v *cluster.View, reports []Report, pendingRows, slotBytes int64) (seconds float64, partial bool) {
	add := func(left int64, perSecond float64) {
		if perSecond > 0 {
			seconds = max(seconds, float64(left)/perSecond)
		} else if left > 0 {
			partial = true
		}
	}
	var all Report
	for _, r := range reports {
		all.RowsPerSecond += r.RowsPerSecond
		all.Counted += r.Counted
	}
	add(pendingRows, all.RowsPerSecond)
	for node, slots := range rebuildingSlots(v) {
		var sum Target
		for _, r := range reports {
			sum.DoneBytes += r.Targets[node].DoneBytes
			sum.LeftBytes += r.Targets[node].LeftBytes
			sum.BytesPerSecond += r.Targets[node].BytesPerSecond
		}
		if all.Counted < len(v.Groups)-1 { // group 0 has no shards
			sum.LeftBytes = max(sum.LeftBytes, slots*slotBytes-sum.DoneBytes)
		}
		add(sum.LeftBytes, sum.BytesPerSecond)
	}
	return seconds, partial
}

func rebuildingSlots(v *cluster.View) map[ident.Node]int64 {
	slots := map[ident.Node]int64{}
	for i := range v.PGs {
		pg := &v.PGs[i]
		for _, m := range pg.Moves {
			if v.Rebuilds(&m) {
				slots[v.Drives[pg.Drives[m.Slot]].Node]++
			}
		}
	}
	return slots
}
