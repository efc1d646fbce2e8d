package outlier

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
)

// No part is set aside below these values, however good its peers are.
const (
	driveFloorSeconds = 0.1
	nodeFloorSeconds  = 0.2
	lossFloor         = 0.03
)

const (
	enterAfter = 3 * time.Second  // as an outlier, before a part is set aside
	leaveAfter = 10 * time.Second // as no outlier, before it returns
	reportTTL  = 5 * time.Second
)

// Part is a drive, or a whole node if Drive is 0.
type Part struct {
	Node  ident.Node  `json:"node"`
	Drive ident.Drive `json:"drive,omitempty"`
}

// Compare orders parts by node, and then by drive.
func (p Part) Compare(o Part) int {
	return cmp.Or(cmp.Compare(p.Node, o.Node), cmp.Compare(p.Drive, o.Drive))
}

// Slow is a part that is set aside, with the latest measurement that made it an outlier.
type Slow struct {
	Part
	DelaySeconds float64 `json:"delay_seconds,omitempty"`
	Loss         float64 `json:"loss,omitempty"` // the share of TCP segments, from 0 to 1
}

// report is what one node has measured. Delays are in seconds.
type report struct {
	Drives map[ident.Drive]measure `json:"drives,omitempty"`
	Links  map[ident.Node]link     `json:"links,omitempty"`

	received time.Time
}

// link describes the way from the reporting node to a peer.
type link struct {
	Delay measure `json:"delay"`
	Loss  float64 `json:"loss"`
}

// judge is the state of the leader of group 0. It has no clock and does no I/O.
type judge struct {
	reports map[ident.Node]report
	since   map[Part]time.Time // since when the measurements of a part contradict the list
}

// next returns the list that follows current, in order. A new leader continues from the last list
// that it received, and leaveAfter gives the reports time to reach it.
func (j *judge) next(v *cluster.View, current []Slow, now time.Time) (list []Slow) {
	maps.DeleteFunc(j.reports, func(_ ident.Node, r report) bool { return now.Sub(r.received) > reportTTL })
	found, before := j.find(current), j.since
	j.since = map[Part]time.Time{}
	lasted := func(p Part) time.Duration {
		j.since[p] = cmp.Or(before[p], now)
		return now.Sub(j.since[p])
	}
	admit := func(s Slow) {
		if isMinority(v, append(list, s)) {
			list = append(list, s)
		}
	}
	for _, s := range current {
		if latest, still := found[s.Part]; still || lasted(s.Part) < leaveAfter {
			admit(cmp.Or(latest, s))
		}
		delete(found, s.Part)
	}
	for _, p := range slices.SortedFunc(maps.Keys(found), Part.Compare) {
		if lasted(p) >= enterAfter {
			admit(found[p])
		}
	}
	maps.DeleteFunc(j.since, func(p Part, _ time.Time) bool { return has(list, p) != has(current, p) })
	slices.SortFunc(list, func(a, b Slow) int { return a.Compare(b.Part) })
	return list
}

// find applies the rule to the reports. A node is judged by the median of its links, because a bad
// node also spoils one link of each of its peers.
func (j *judge) find(current []Slow) map[Part]Slow {
	drives := map[Part]measure{}
	delays := map[Part]measure{}
	losses := map[Part]measure{}
	type byNode = map[ident.Node][]float64
	typical := byNode{}
	high := byNode{}
	lossIn := byNode{}
	lossOut := byNode{}
	for from, r := range j.reports {
		for id, m := range r.Drives {
			drives[Part{from, id}] = m
		}
		for to, l := range r.Links {
			typical[to], high[to] = append(typical[to], l.Delay.Typical), append(high[to], l.Delay.High)
			lossIn[to], lossOut[from] = append(lossIn[to], l.Loss), append(lossOut[from], l.Loss)
		}
	}
	for id, links := range typical {
		if len(links) > 1 {
			loss := max(lowerMedian(lossIn[id]), lowerMedian(lossOut[id]))
			losses[Part{Node: id}] = measure{loss, loss}
			delays[Part{Node: id}] = measure{lowerMedian(links), lowerMedian(high[id])}
		}
	}
	found, aside := map[Part]Slow{}, func(p Part) bool { return has(current, p) }
	for _, p := range outliers(drives, driveFloorSeconds, aside) {
		found[p] = Slow{Part: p, DelaySeconds: drives[p].Typical}
	}
	for _, p := range outliers(delays, nodeFloorSeconds, aside) {
		found[p] = Slow{Part: p, DelaySeconds: delays[p].Typical}
	}
	for _, p := range outliers(losses, lossFloor, aside) { // loss explains a delay
		found[p] = Slow{Part: p, Loss: losses[p].Typical}
	}
	return found
}

func has(list []Slow, p Part) bool {
	return slices.ContainsFunc(list, func(s Slow) bool { return s.Part == p })
}

// Covers reports whether the list names a drive or its node.
func Covers(list []Slow, node ident.Node, drive ident.Drive) bool {
	return has(list, Part{Node: node}) || has(list, Part{node, drive})
}

func inService(d *cluster.Drive) bool { return d.State == cluster.DriveActive && !d.Out }

// isMinority reports whether the list covers fewer than half of the drives that are in service.
func isMinority(v *cluster.View, list []Slow) bool {
	var aside, all int
	for id, d := range v.Drives {
		if inService(d) {
			all++
			if Covers(list, d.Node, id) {
				aside++
			}
		}
	}
	return 2*aside < all
}
