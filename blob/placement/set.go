package placement

import (
	"cmp"
	"math"

	"objstore/erasure"
	"objstore/internal/ident"
)

// epsilon, in slots, absorbs the rounding of weights here and in cluster.Plan.
const epsilon = 0.05

// set is the placement groups that were created together. Their slots hold similar amounts of data, so each set is
// balanced by itself.
type set struct {
	policy
	profile erasure.Profile
	pgs     []ident.PG
	bytes   float64 // the estimated mean size of a slot

	// The index of these is ident.Drive.
	load, data []int     // all slots, and those with data shards
	ideal      []float64 // the drive's share of the slots
	tolerance  []float64 // how far load may be from ideal
}

func (s *set) slots() int { return len(s.pgs) * s.profile.N() }

func (s *set) isData(slot int) bool { return slot < int(s.profile.K) }

// count adds a slot to a drive's load, or with by = -1 removes it.
func (s *set) count(id ident.Drive, slot, by int) {
	s.load[id] += by
	if s.isData(slot) {
		s.data[id] += by
	}
}

// share divides total slots among the drives. The tolerance is the rounding error of cluster.Plan, which rounds a
// node's share and then the drive's part of that.
func (s *set) share(t *topology, total int) {
	v := divider{limits: s.limits, pgs: float64(len(s.pgs)), uses: func(d *drive) bool { return d.takes }, ideal: s.ideal}
	v.divide(t.root, float64(total), v.pgs/minWeight)
	for _, node := range t.nodes {
		sum := 0.0
		for _, c := range node.children {
			sum += s.ideal[c.drive.ID]
		}
		for _, c := range node.children {
			id := c.drive.ID
			s.tolerance[id] = 1 + epsilon
			if s.ideal[id] < sum {
				s.tolerance[id] += s.ideal[id] / sum
			}
		}
	}
}

// excess returns how many slots a drive has above its share. It is negative below the share.
func (s *set) excess(d *drive) float64 { return float64(s.load[d.ID]) - s.ideal[d.ID] }

// over and under report whether a drive would be outside its tolerance with some slots more or fewer.
func (s *set) over(d *drive, more float64) bool   { return s.excess(d)+more > s.tolerance[d.ID] }
func (s *set) under(d *drive, fewer float64) bool { return s.excess(d)-fewer < -s.tolerance[d.ID] }

// rank is the excess in whole slots.
func (s *set) rank(d *drive) float64 { return math.Floor(s.excess(d) + epsilon) }

// compare orders drives from the one that most needs a slot to the one that most needs to give one up. Fractions of a
// slot go to the drives with the least data overall.
func (s *set) compare(a, b *drive) int {
	if c := cmp.Compare(s.rank(a), s.rank(b)); c != 0 {
		return c
	}
	return cmp.Compare(math.Round(a.overall/epsilon), math.Round(b.overall/epsilon))
}

func (s *set) dataFraction() float64 { return float64(s.profile.K) / float64(s.profile.N()) }

// dataExcess returns how many data slots a drive has above the fraction k/n of its load. Healthy reads use only those.
func (s *set) dataExcess(d *drive) float64 {
	return float64(s.data[d.ID]) - float64(s.load[d.ID])*s.dataFraction()
}

// kindExcess is the drive's excess of slots of the same kind as slot: data or parity.
func (s *set) kindExcess(d *drive, slot int) float64 {
	if s.isData(slot) {
		return s.dataExcess(d)
	}
	return -s.dataExcess(d)
}
