package placement

import (
	"objstore/erasure"
)

// The costs of a lower limit, as the usable space without it over the usable space with it.
const (
	negligibleCost = 1.01
	moderateCost   = 1.25 // a fifth of the space, for surviving the loss of more than one rack
)

// policy is how the placement groups of one profile are spread.
//
// The lowest possible limits can waste most of a cluster. At 8+4, three nodes in a fourth rack would
// get a quarter of all shards, and the cluster would still survive the loss of only one rack. A
// limit therefore follows the sizes of the domains, unless protection needs a lower one. The invariant
// is that balancing gives up usable space only to raise the failures that the table survives.
// protection.go keeps it from lowering them.
type policy struct {
	limits limits

	// The index of these is the level of nodes or racks.
	floor   [levelRoot]survival // what every placement group survives now
	most    [levelRoot]int      // shards of one placement group in one domain now
	lowest  [levelRoot]int      // The lowest limit that the domains allow, whatever their sizes.
	spreads [levelRoot]bool     // slots above the limit move, because that raises the floor
}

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

// policyFor returns the policy of a profile, which need not have placement groups yet.
func (p *planner) policyFor(profile erasure.Profile) policy {
	n := profile.N()
	pol := policy{limits: limits{1, n, n, n}}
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
	pol.lowest[level] = lowest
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
