package placement

import (
	"encoding/binary"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const opNewPGs = "placement.new_pgs"

// minSlots is the smallest share of a drive for which the tolerance of up to 2 slots is within 10 %.
const minSlots = 20

// NewPGs returns a new set of placement groups on the working drives, or nil if the table has enough of the profile,
// or if more would lower its usable space.
// The error says why the profile does not fit. A large set needs several commands, because of cluster.MaxCommandSize.
func NewPGs(in Input, profile erasure.Profile) ([]cluster.PG, error) {
	if err := profile.Validate(); err != nil {
		return nil, oerr.E(opNewPGs, oerr.InvalidArgument, err)
	}
	if !in.View.Formed {
		return nil, oerr.Errorf(opNewPGs, oerr.Unavailable, "the cluster is not formed yet")
	}
	p := newPlanner(in)
	if profile != in.View.Profile { // the default profile of a node that grew may still have more shards than there are nodes
		if err := p.checkProfile(profile); err != nil {
			return nil, err
		}
	}
	have, want := p.wantedPGs(profile)
	count := min(want-have, cluster.MaxTablePGs-len(p.pgs))
	switch {
	case count > 0:
		return p.newSet(profile, count)
	case have == 0:
		return nil, oerr.Errorf(opNewPGs, oerr.PreconditionFailed,
			"profile %s needs new placement groups, but the table is full (%d): choose a profile that objstore admin profile lists", profile, len(p.pgs))
	}
	return nil, nil
}

func countDomains(domains []*domain, match func(*drive) bool) (n int) {
	for _, d := range domains {
		if d.has(match) {
			n++
		}
	}
	return n
}

// checkProfile demands a node for each shard or, on a single node, a drive.
func (p *planner) checkProfile(profile erasure.Profile) error {
	unit, domains := "nodes", p.nodes
	if countDomains(p.nodes, (*drive).counts) == 1 {
		unit = "drives"
		domains = p.nodes[slices.IndexFunc(p.nodes, func(n *domain) bool { return n.has((*drive).counts) })].children
	}
	if have := countDomains(domains, (*drive).available); have < profile.N() {
		return oerr.Errorf(opNewPGs, oerr.InvalidArgument,
			"profile %s needs %d working %s that take data, but the cluster has %d: add %s or choose a profile with fewer shards",
			profile, profile.N(), unit, have, unit)
	}
	return nil
}

// wantedPGs returns how many placement groups have a profile, and how many should. The number at least doubles when it
// grows, so that there are few sets.
func (p *planner) wantedPGs(profile erasure.Profile) (have, want int) {
	ideal := make([]float64, len(p.byID))
	for _, s := range p.sets {
		if s.profile == profile {
			have += len(s.pgs)
			for id, slots := range s.ideal {
				ideal[id] += slots
			}
		}
	}
	drives, coarse := 0, false
	for _, d := range p.drives {
		if d.takes {
			drives++
			coarse = coarse || ideal[d.ID] < minSlots
		}
	}
	if want = cluster.DefaultPGCount(drives, profile.N()); !coarse || want < 2*have {
		return have, have
	}
	return have, want
}

// newSet lets cluster.Plan draw the placement groups, and then balances them, because cluster.Plan knows no racks.
func (p *planner) newSet(profile erasure.Profile, count int) ([]cluster.PG, error) {
	first := ident.PG(len(p.pgs))
	drawn, working := *p.in.View, map[ident.Drive]Space{}
	binary.BigEndian.PutUint64(drawn.ClusterID[:], binary.BigEndian.Uint64(drawn.ClusterID[:])+uint64(first)) // the seed
	drawn.Drives = map[ident.Drive]*cluster.Drive{}
	fewNodes := countDomains(p.nodes, (*drive).available) < profile.N()
	var node ident.Node
	for _, d := range p.drives {
		if !d.available() {
			continue
		}
		if node == 0 || !fewNodes { // cluster.Plan puts several shards on a node only if it is the only one
			node = d.Node
		}
		drawn.Drives[d.ID], working[d.ID] = &cluster.Drive{ID: d.ID, Node: node, Capacity: d.Capacity}, Space{Free: 1} // empty, not full
	}
	pgs, _, err := cluster.Plan(&drawn, count, 1, profile)
	if err != nil {
		return nil, oerr.E(opNewPGs, oerr.InvalidArgument, err)
	}
	for i := range pgs {
		pgs[i].ID, pgs[i].Set = first+ident.PG(i), first
	}
	v := *p.in.View
	v.PGs = slices.Concat(v.PGs, pgs)
	pol := p.policyFor(profile)
	pol.spreads = [levelRoot]bool{levelNode: true, levelRack: true}
	// While a rack is down its limit may be out of reach, and spreading would stop half way.
	racks := countDomains(p.root.children, (*drive).available)
	pol.limits[levelRack] = max(pol.limits[levelRack], (profile.N()+racks-1)/racks)
	_, end := settle(Input{View: &v, Working: working, fixed: map[erasure.Profile]policy{profile: pol}}, balanceLastSet)
	pgs = end.pgs[first:]
	for i := range pgs {
		if slices.ContainsFunc(pgs[i].Drives, func(id ident.Drive) bool { return end.crowded(&pgs[i], end.byID[id].in[levelNode]) }) {
			return nil, oerr.Errorf(opNewPGs, oerr.Unavailable, "too few nodes are working for new placement groups of profile %s", profile)
		}
	}
	return p.refine(end.finished(), profile), nil
}

func balanceLastSet(p *planner) Result {
	p.balance(p.sets[len(p.sets)-1:])
	return Result{}
}

// refine returns the new set at the end of in's table, changed so that it lowers neither the
// protection nor the usable space of its profile. It returns nil if that fails, which it never does
// for a profile's first set.
func (p *planner) refine(in Input, profile erasure.Profile) []cluster.PG {
	first := len(p.pgs)
	older := p.setsOf(profile)
	ceiling := negligibleCost * max(p.peak(older...), p.idealPeak(in.fixed[profile].limits))
	if len(older) > 0 && !p.replaceWeak(in.View.PGs[first:], older[len(older)-1]) {
		return nil
	}
	_, end := settle(in, func(p *planner) Result {
		sets := p.setsOf(profile)
		lighter := func(from, to *drive) bool { return density(to, 1, sets...) < density(from, 0, sets...) }
		p.trim(sets[len(sets)-1], ceiling, lighter, anyDrive)
		return Result{}
	})
	_, end = settle(end.finished(), balanceLastSet)
	if len(older) > 0 && end.peak(end.setsOf(profile)...) > negligibleCost*negligibleCost*p.peak(older...) {
		return nil
	}
	return slices.Clone(end.finished().View.PGs[first:])
}

// replaceWeak pairs the new placement groups with the older ones, and gives each that is weaker than
// its partner the partner's drives. It reports false if those are not available.
func (p *planner) replaceWeak(pgs []cluster.PG, older *set) bool {
	for i := range pgs {
		partner := &p.pgs[older.pgs[i%len(older.pgs)]]
		for _, level := range []int{levelNode, levelRack} {
			wanted, _ := p.survivalOf(partner, level)
			if s, _ := p.survivalOf(&pgs[i], level); !s.covers(wanted) {
				pgs[i].Drives = slices.Clone(partner.Drives)
			}
		}
		if slices.ContainsFunc(pgs[i].Drives, func(id ident.Drive) bool { return !p.byID[id].available() }) {
			return false
		}
	}
	return true
}
