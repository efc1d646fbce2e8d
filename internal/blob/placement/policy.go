package placement

import (
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
)

// The costs of a lower limit, as the usable space without it over the usable space with it.
const (
	negligibleCost = 1.01
	moderateCost   = 1.25 // a fifth of the space, for surviving the loss of more than one rack
)

// policy is how the placement groups of one profile are spread.
//
// The lowest possible limits can waste most of a cluster. At 8+4, three nodes in a fourth rack would
// get a quarter of all shards, and the cluster would still survive the loss of only one rack. From
// format.SafeGrowth on, a limit therefore follows the sizes of the domains, unless protection needs a
// lower one. The invariant is that balancing never lowers the failures that the table survives, and
// gives up usable space only to raise them.
type policy struct {
	limits limits

	// The index of these is the level of nodes or racks.
	floor   [levelRoot]survival // what every placement group survives now
	most    [levelRoot]int      // shards of one placement group in one domain now
	spreads [levelRoot]bool     // slots above the limit move, because that raises the floor
}

// survival is how many domains of one level may be down, whichever they are.
type survival struct{ reads, writes int }

func (s survival) least(o survival) survival {
	return survival{min(s.reads, o.reads), min(s.writes, o.writes)}
}

func (s survival) covers(o survival) bool { return s.least(o) == o }

// limit returns the highest limit that guarantees the survival.
func (s survival) limit(profile erasure.Profile) int {
	limit := profile.N()
	if s.reads > 0 {
		limit = int(profile.M) / s.reads
	}
	if s.writes > 0 {
		limit = min(limit, (profile.N()-profile.WriteQuorum())/s.writes)
	}
	return limit
}

// survivalOf returns what a placement group survives, and the most slots that it has in one domain.
func (t *topology) survivalOf(pg *cluster.PG, level int) (s survival, most int) {
	domains := make([]*domain, 0, erasure.MaxShards)
	counts := make([]int, 0, erasure.MaxShards)
	for _, id := range pg.Drives {
		dom := t.byID[id].in[level]
		if i := slices.Index(domains, dom); i >= 0 {
			counts[i]++
		} else {
			domains, counts = append(domains, dom), append(counts, 1)
		}
	}
	slices.Sort(counts)
	left := pg.Profile.N()
	for _, count := range slices.Backward(counts) {
		left -= count
		if left >= int(pg.Profile.K) {
			s.reads++
		}
		if left >= pg.Profile.WriteQuorum() {
			s.writes++
		}
	}
	return s, counts[len(counts)-1]
}

// safeGrowth reports whether the upgrade that brought these rules is finalized. Until then, plans
// are those of the older release, so that the upgrade moves no data.
func (p *planner) safeGrowth() bool { return p.in.View.Format >= format.SafeGrowth }

// policyFor returns the policy of a profile, which need not have placement groups yet.
func (p *planner) policyFor(profile erasure.Profile) policy {
	n := profile.N()
	pol := policy{limits: limits{1, n, n, n}}
	if !p.safeGrowth() {
		for _, level := range []int{levelNode, levelRack} {
			pol.limits[level] = p.lowestLimit(pol.limits, level)
			pol.spreads[level] = true
		}
		return pol
	}
	for _, level := range []int{levelNode, levelRack} {
		for pg := range p.in.View.LivePGs() {
			if pg.Profile != profile {
				continue
			}
			s, most := p.survivalOf(pg, level)
			if pol.most[level] > 0 {
				s = s.least(pol.floor[level])
			}
			pol.floor[level], pol.most[level] = s, max(pol.most[level], most)
		}
		pol.limits[level] = max(pol.most[level], pol.floor[level].limit(profile))
	}
	if pol.most[levelNode] <= 1 { // shards never begin to share a node, even without parity
		pol.limits[levelNode] = p.lowestLimit(pol.limits, levelNode)
	}
	p.tighten(&pol, profile, levelNode)
	p.tighten(&pol, profile, levelRack)
	return pol
}

// tighten lowers one limit: first as far as more protection is worth its cost, and then as far as
// it costs nothing. Surviving more nodes, one rack or the rack goal is worth any cost at which the
// data still fits.
func (p *planner) tighten(pol *policy, profile erasure.Profile, level int) {
	lowest := p.lowestLimit(pol.limits, level)
	if lowest == pol.limits[level] && lowest == pol.most[level] {
		return
	}
	peakAt := func(limit int) float64 {
		l := pol.limits
		l[level] = limit
		return p.idealPeak(l)
	}
	m := int(profile.M)
	loosest := min(pol.limits[level], m)
	for limit := loosest; limit >= lowest; limit-- {
		losses := m / limit
		if losses <= pol.floor[level].reads || limit != min(loosest, m/losses) {
			continue
		}
		peak := peakAt(limit)
		tooCostly := level == levelRack && losses > max(rackGoal(p.in.View, profile), 1) && peak > moderateCost*peakAt(loosest)
		if tooCostly || !p.dataFits(profile, peak) {
			break
		}
		pol.limits[level], pol.spreads[level] = limit, true
	}
	affordable := negligibleCost * peakAt(pol.limits[level])
	for pol.limits[level] > lowest && peakAt(pol.limits[level]-1) <= affordable {
		pol.limits[level]--
	}
}

// weakens reports whether a move would take a placement group below its policy's floor. Limits alone
// do not prevent that: at 3+3, racks with 2+1+1+1+1 shards survive two losses, and 2+2+1+1 only one.
func (p *planner) weakens(pg *cluster.PG, slot int, to *drive) bool {
	s := p.setOf[pg.ID]
	for _, level := range []int{levelNode, levelRack} {
		if s.most[level] <= s.floor[level].limit(s.profile) {
			continue // the limit is enough
		}
		if len(pg.Moves) > 0 {
			return true // moves end in any order, so each must be safe by itself
		}
		moved := cluster.PG{Profile: pg.Profile, Drives: slices.Clone(pg.Drives)}
		moved.Drives[slot] = to.ID
		before, _ := p.survivalOf(pg, level)
		after, _ := p.survivalOf(&moved, level)
		if !after.covers(before.least(s.floor[level])) {
			return true
		}
	}
	return false
}
