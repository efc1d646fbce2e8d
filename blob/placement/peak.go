package placement

import (
	"objstore/cluster"
	"objstore/erasure"
)

// A drive's density is its slots for each placement group, divided by its weight. The drive with the
// highest density, the peak, fills first, so usable space is inversely proportional to the peak.
//
// Shares alone do not bound the peak, because slots are whole: one slot on a drive whose share is a
// tenth of a slot leaves a tenth of the usable space. So a move for the sake of balance never takes
// its target above the present peak, and other moves avoid drives that are too small.

// Ratios of densities.
const (
	roundingError = 1 + 1e-9 // of floating point
	tooDense      = 1.1      // more than whole slots explain on a drive with minSlots
)

// density returns a drive's density in some sets if it had more slots.
func density(d *drive, more int, sets ...*set) float64 {
	slots, pgs := more, 0
	for _, s := range sets {
		slots += s.load[d.ID]
		pgs += len(s.pgs)
	}
	return float64(slots) / float64(max(pgs, 1)) / d.weight
}

// peak returns the highest density of a drive that takes data.
func (t *topology) peak(sets ...*set) (peak float64) {
	for _, d := range t.drives {
		if d.takes {
			peak = max(peak, density(d, 0, sets...))
		}
	}
	return peak
}

// idealPeak returns the lowest peak that the limits allow. Dead and draining drives count while they
// hold slots, so that an outage changes no limit.
func (t *topology) idealPeak(l limits) float64 {
	v := divider{limits: l, pgs: 1, uses: (*drive).counts}
	return v.rate(t.root, float64(l[levelRoot])/roundingError, 1/minWeight)
}

// setsOf returns the sets of a profile.
func (p *planner) setsOf(profile erasure.Profile) (sets []*set) {
	for _, s := range p.sets {
		if s.profile == profile {
			sets = append(sets, s)
		}
	}
	return sets
}

// dataFits reports whether a profile's data could move to a layout with this peak. Otherwise the
// moves would fill some drives, and stop before every placement group is better protected. Other
// profiles count at their own peaks, which may be on the same drive.
func (p *planner) dataFits(profile erasure.Profile, peak float64) bool {
	var own, others, space, weight float64
	for _, s := range p.sets {
		switch bytes := s.bytes * float64(len(s.pgs)); {
		case s.profile == profile:
			own += bytes * peak
		case s.spreads[levelNode] || s.spreads[levelRack]: // its policy was chosen first
			others += bytes * p.idealPeak(s.limits)
		default:
			others += bytes * p.peak(s)
		}
	}
	for _, d := range p.drives {
		if d.available() {
			space += float64(d.space.Used) + float64(d.space.Free)
			weight += d.weight
		}
	}
	fits := own == 0 || (own+others)*weight <= maxFill*space
	return fits || peak <= negligibleCost*p.peak(p.setsOf(profile)...)
}

// moveTest reports whether a slot may move between two drives.
type moveTest func(from, to *drive) bool

// evensOut returns the test for balance moves within a set. The target must stay less dense in the
// set than the source was, so such moves cannot go in a circle. It must also stay within the
// present peak of the whole profile, over which new data spreads.
func (p *planner) evensOut(s *set) moveTest {
	sets := p.setsOf(s.profile)
	peak := p.peak(sets...) * roundingError
	return func(from, to *drive) bool {
		return density(to, 1, s)*roundingError < density(from, 0, s) && density(to, 1, sets...) <= peak
	}
}

// levelsOut is evensOut without the moves to a small drive that relieve would undo. Where protection
// keeps the peak high, slots would otherwise pass through that drive, a few in each plan.
func (p *planner) levelsOut(s *set) moveTest {
	evensOut := p.evensOut(s)
	sets, ceiling := p.setsOf(s.profile), tooDense*p.idealPeak(s.limits)
	return func(from, to *drive) bool {
		return evensOut(from, to) && (s.ideal[to.ID] >= minSlots || density(to, 1, sets...) <= ceiling)
	}
}

// relieve takes slots off drives that are within a slot or two of their share, and yet far denser
// than the others. Such a small drive would otherwise keep every later node from adding space.
func (p *planner) relieve(s *set) {
	evensOut := p.evensOut(s)
	p.trim(s, tooDense*p.idealPeak(s.limits), func(from, to *drive) bool {
		return evensOut(from, to) && tooDense*density(to, 1, s) < density(from, 0, s)
	}, func(d *drive) bool { return s.ideal[d.ID] < minSlots && !s.over(d, 0) })
}

// trim moves slots of a set off those matching drives whose density in its profile is above a ceiling.
func (p *planner) trim(s *set, ceiling float64, test moveTest, match func(*drive) bool) {
	sets := p.setsOf(s.profile)
	for _, id := range s.pgs {
		pg := &p.pgs[id]
		for slot := range pg.Drives {
			from := p.byID[pg.Drives[slot]]
			if !match(from) || density(from, 0, sets...) <= ceiling || !p.movable(pg, slot) {
				continue
			}
			allows := func(to *drive) bool { return test(from, to) && !p.weakens(pg, slot, to) }
			if to, _ := p.target(pg, slot, from.in[levelDrive], s.limits, allows); to != nil {
				p.move(pg, slot, to, cluster.MoveBalance)
			}
		}
	}
}

func anyDrive(*drive) bool { return true }

// overload returns the slots that a drive would have with one more, as a multiple of its share. It is
// 1 unless the share is so small that rounding it up matters.
func (p *planner) overload(s *set, d *drive) float64 {
	if s.ideal[d.ID] >= minSlots {
		return 1
	}
	return max(float64(s.load[d.ID]+1)/s.ideal[d.ID], 1)
}
