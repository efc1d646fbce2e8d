package placement

import (
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

// Limits do not protect a placement group, because they belong to its whole profile. Once a rebuild
// has put five shards of one 8+4 group into a rack, the limit admits five for every group. Nor does
// a limit capture all protection: at 3+3, racks with 2+1+1+1+1 shards survive two losses, and
// 2+2+1+1 only one.
//
// So each move is also judged by what it does to its own group. The invariant is that an optional
// move never lowers the number of nodes or racks that the group can lose, for reads or for writes.
// That holds in whatever order the group's moves end, and whether or not its dead drives return.

// survival is how many domains of one level may be down, whichever they are.
type survival struct{ reads, writes int }

func (s survival) least(o survival) survival {
	return survival{min(s.reads, o.reads), min(s.writes, o.writes)}
}

func (s survival) covers(o survival) bool { return s.least(o) == o }

// tally counts the shards of one placement group in the domains of one level.
type tally struct {
	domains []*domain
	counts  []int
}

func newTally() *tally {
	return &tally{domains: make([]*domain, 0, erasure.MaxShards), counts: make([]int, 0, erasure.MaxShards)}
}

func (t *tally) add(dom *domain) {
	if i := slices.Index(t.domains, dom); i >= 0 {
		t.counts[i]++
		return
	}
	t.domains, t.counts = append(t.domains, dom), append(t.counts, 1)
}

func (t *tally) in(dom *domain) int {
	if i := slices.Index(t.domains, dom); i >= 0 {
		return t.counts[i]
	}
	return 0
}

// with returns a copy that has one more shard in a domain.
func (t *tally) with(dom *domain) *tally {
	more := &tally{domains: slices.Clone(t.domains), counts: slices.Clone(t.counts)}
	more.add(dom)
	return more
}

// survival returns what the counted shards survive, if the group lacks some others.
func (t *tally) survival(profile erasure.Profile, missing int) (s survival) {
	counts := slices.Clone(t.counts)
	slices.Sort(counts)
	left := profile.N() - missing
	for _, count := range slices.Backward(counts) {
		left -= count
		if left >= int(profile.K) {
			s.reads++
		}
		if left >= profile.WriteQuorum() {
			s.writes++
		}
	}
	return s
}

// survivalOf returns what a placement group survives, and the most slots that it has in one domain.
func (t *topology) survivalOf(pg *cluster.PG, level int) (s survival, most int) {
	shards := newTally()
	for _, id := range pg.Drives {
		shards.add(t.byID[id].in[level])
	}
	return shards.survival(pg.Profile, 0), slices.Max(shards.counts)
}

// lacks reports whether some of a slot's shards cannot be counted on now.
func (p *planner) lacks(pg *cluster.PG, slot int) bool {
	return slices.ContainsFunc(pg.Holders(uint8(slot)), func(id ident.Drive) bool { return p.byID[id].Failed() || !p.byID[id].working })
}

// weakens reports whether a move could lower the protection of its placement group, even for a while.
func (p *planner) weakens(pg *cluster.PG, slot int, to *drive) bool {
	return p.keepsProtection(pg, slot, p.byID[pg.Drives[slot]], to) != fitsNow
}

// keepsProtection says when a slot may go from one drive to another without weakening its group.
func (p *planner) keepsProtection(pg *cluster.PG, slot int, from, to *drive) fit {
	worst := fitsNow
	for _, level := range []int{levelNode, levelRack} {
		m := crossing{planner: p, pg: pg, slot: slot, from: from.in[level], to: to.in[level]}
		if m.from == m.to {
			continue
		}
		if placed, leaving := p.shardsIn(pg, slot, m.to); placed+leaving == 0 {
			continue // A domain without a shard is the best place for one.
		}
		worst = max(worst, m.judge(false))
		if worst != fitsNever && !p.lacks(pg, slot) {
			worst = max(worst, m.judge(true))
		}
	}
	return worst
}

// crossing is a move from one node or rack to another.
type crossing struct {
	*planner
	pg       *cluster.PG
	slot     int
	from, to *domain
}

// judge compares the group before and after the move. With liveOnly, dead drives stay dead.
func (m crossing) judge(liveOnly bool) fit {
	// These count the group's other slots. Until a move ends, its shards may be on either side.
	final := newTally()    // The slots as the table has them.
	possible := newTally() // Each slot in every domain that may have its shards.
	certain := newTally()  // Only the slots that stay in one domain.
	missing := 0
	for slot, id := range m.pg.Drives {
		if slot == m.slot {
			continue
		}
		if liveOnly && m.lacks(m.pg, slot) {
			missing++
			continue
		}
		sides := append(make([]*domain, 0, cluster.MaxMoveSources+1), m.byID[id].in[m.to.level])
		for _, holder := range m.pg.Holders(uint8(slot)) {
			if d := m.byID[holder]; !d.Failed() && !slices.Contains(sides, d.in[m.to.level]) {
				sides = append(sides, d.in[m.to.level])
			}
		}
		final.add(sides[0])
		if len(sides) == 1 {
			certain.add(sides[0])
		}
		for _, side := range sides {
			possible.add(side)
		}
	}
	harms := func(others *tally, staying int) bool {
		met := others.in(m.to)
		if m.exposes(staying+1, met, int(m.pg.Profile.M)-missing) {
			return true
		}
		if met <= staying {
			return false // The shards end up at least as evenly spread.
		}
		before := final.with(m.from).survival(m.pg.Profile, missing)
		return !others.with(m.to).survival(m.pg.Profile, missing).covers(before)
	}
	switch {
	case harms(final, final.in(m.from)):
		return fitsNever
	case harms(possible, certain.in(m.from)):
		return fitsLater
	}
	return fitsNow
}

// exposes reports whether the move harms a group that already needs some domain. At 8+4, racks with
// 5+4+3 shards survive the loss of two of the three, and 5+5+2 of only one. The arguments are the
// shards in both domains before the move, and how many the group can lose.
//
// A cluster with too few domains to do without each is exempt, or a second node or rack could never
// take its half of the shards. If a domain is only too small, shards may still spread out.
func (m crossing) exposes(source, target, spare int) bool {
	s := m.setOf[m.pg.ID]
	attainable := s.lowest[m.to.level] <= spare
	switch {
	case target < spare || m.domains[m.to.level]*int(s.profile.M) < s.profile.N():
		return false
	case target == spare: // The group begins to need the target.
		return source <= spare || (attainable && source > spare+1)
	}
	return attainable && source <= spare // One more move would be needed to protect the group again.
}
