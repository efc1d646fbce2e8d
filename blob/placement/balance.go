package placement

import (
	"cmp"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
)

// balance first spreads placement groups over more failure domains and then evens out the drives. It converges: each
// move of the first kind lowers the number of shards above a limit, and each of the second kind leaves that number alone
// and lowers the sum of the squares of the drives' excesses or the higher of two densities.
func (p *planner) balance(sets []*set) {
	for _, s := range sets {
		total := 0 // without the slots that cannot leave other drives
		for _, d := range p.drives {
			if d.takes {
				total += s.load[d.ID]
			}
		}
		if total < s.slots() {
			s.share(p.topology, total)
		}
	}
	p.sumExcess()
	for _, s := range sets {
		for _, id := range s.pgs {
			p.spread(&p.pgs[id], levelRack)
			p.spread(&p.pgs[id], levelNode)
		}
	}
	for _, s := range sets {
		p.level(s)
		p.relieve(s)
	}
}

// movable reports whether a slot may move for the sake of balance.
func (p *planner) movable(pg *cluster.PG, slot int) bool {
	return p.byID[pg.Drives[slot]].available() && pg.Move(uint8(slot)) == nil
}

// spread moves slots out of the domains of one level that are above their limit, if the policy asks for that.
func (p *planner) spread(pg *cluster.PG, level int) {
	s := p.setOf[pg.ID]
	if !s.spreads[level] || s.limits[level] >= len(pg.Drives) {
		return
	}
	var slots []int
	for slot, id := range pg.Drives {
		if p.crowded(pg, p.byID[id].in[level]) && p.movable(pg, slot) {
			slots = append(slots, slot)
		}
	}
	// Slots on crowded nodes go first, so that one move serves both levels.
	onNode := func(d *drive) int {
		placed, _ := p.shardsIn(pg, -1, d.in[levelNode])
		return max(placed, s.limits[levelNode])
	}
	for len(slots) > 0 {
		slot := slices.MaxFunc(slots, func(i, j int) int {
			a, b := p.byID[pg.Drives[i]], p.byID[pg.Drives[j]]
			return cmp.Or(cmp.Compare(onNode(a), onNode(b)), cmp.Compare(s.excess(a)+s.kindExcess(a, i), s.excess(b)+s.kindExcess(b, j)))
		})
		slots = slices.DeleteFunc(slots, func(i int) bool { return i == slot })
		if dom := p.byID[pg.Drives[slot]].in[level]; p.crowded(pg, dom) {
			allows := func(d *drive) bool { return !p.weakens(pg, slot, d) }
			to, _ := p.target(pg, slot, dom, s.limits, allows)
			if to == nil && level == levelNode && s.lowest[levelRack] > int(s.profile.M) {
				// With its shards on separate nodes, no group can survive a rack. One that does so only
				// by sharing a node must not keep the whole cluster from surviving more nodes.
				to, _ = p.target(pg, slot, dom, s.limits, anyDrive)
			}
			if to != nil {
				p.move(pg, slot, to, cluster.MoveBalance)
			}
		}
	}
}

// slotRef names a slot.
type slotRef struct {
	pg   ident.PG
	slot int
}

// pair is a drive that gives and a domain that takes.
type pair struct {
	from *drive
	to   *domain
}

// leveler evens out the drives of one set.
type leveler struct {
	*planner
	set   *set
	order []*drive       // the available drives, sorted by compare
	slots [][2][]slotRef // the movable parity and data slots, by drive ID
	// failed has the pairs between which no slot can move. Further moves of the same plan never change that.
	failed map[pair]bool
	allows moveTest
}

// level moves slots from the fullest drives to the emptiest, until all are within their tolerance or nothing can move.
func (p *planner) level(s *set) {
	uneven := func(d *drive) bool { return d.available() && (s.over(d, 0) || s.under(d, 0)) }
	if !slices.ContainsFunc(p.drives, uneven) {
		return
	}
	l := leveler{planner: p, set: s, slots: make([][2][]slotRef, len(p.byID)), failed: map[pair]bool{}, allows: p.levelsOut(s)}
	l.order = slices.DeleteFunc(slices.Clone(p.drives), func(d *drive) bool { return !d.available() })
	slices.SortFunc(l.order, l.compare)
	for _, id := range s.pgs {
		for slot, d := range p.pgs[id].Drives {
			if p.movable(&p.pgs[id], slot) {
				list := &l.slots[d][kind(s.isData(slot))]
				*list = append(*list, slotRef{id, slot})
			}
		}
	}
	for slices.ContainsFunc(p.drives, uneven) {
		if !l.pass(false) && !l.pass(true) {
			return
		}
	}
}

// pass fills the emptiest drive again and again, and reports whether a slot moved. Normally one end of each move is
// outside its tolerance. With makeRoom, any drive above its share gives to any below it: a drive that failure domains
// keep from trading with the emptiest or fullest ones can then trade with these.
func (l *leveler) pass(makeRoom bool) (moved bool) {
	done := make([]bool, len(l.byID))
	for {
		i := slices.IndexFunc(l.order, func(d *drive) bool { return !done[d.ID] })
		if i < 0 {
			return moved
		}
		if to := l.order[i]; l.fill(to, makeRoom) {
			moved = true
		} else {
			done[to.ID] = true
		}
	}
}

func kind(data bool) int {
	if data {
		return 1
	}
	return 0
}

// scatter maps neighboring numbers far apart (Fibonacci hashing).
func scatter(n uint32) uint32 { return n * 0x9e3779b1 }

// compare breaks ties so that consecutive moves use different nodes.
func (l *leveler) compare(a, b *drive) int {
	return cmp.Or(l.set.compare(a, b), cmp.Compare(scatter(uint32(a.ID)), scatter(uint32(b.ID))))
}

// fill moves one slot to a drive from the fullest drive that has a suitable one.
func (l *leveler) fill(to *drive, makeRoom bool) bool {
	s := l.set
	if to.bypassed || s.over(to, 1) || !to.hasRoom(s.bytes) {
		return false
	}
	for _, from := range slices.Backward(l.order) {
		if s.rank(from) <= s.rank(to) {
			break
		}
		needed := s.over(from, 0) || s.under(to, 0) || (makeRoom && s.excess(from) > 0 && s.excess(to) < 0)
		if needed && !s.under(from, 1) && s.excess(from)-s.excess(to) > 1+epsilon && l.allows(from, to) && l.transfer(from, to) {
			l.order = slices.DeleteFunc(l.order, func(d *drive) bool { return d == from || d == to })
			for _, d := range []*drive{from, to} {
				at, _ := slices.BinarySearchFunc(l.order, d, l.compare)
				l.order = slices.Insert(l.order, at, d)
			}
			return true
		}
	}
	return false
}

// transfer moves one slot between two drives. It prefers the kind, data or parity, that leaves both nearer to k/n.
func (l *leveler) transfer(from, to *drive) bool {
	s := l.set
	if l.failed[pair{from, to.in[levelNode]}] || l.failed[pair{from, to.in[levelDrive]}] {
		return false
	}
	refuses := to.in[levelNode]
	data := s.dataExcess(from)-s.dataExcess(to) > 1-2*s.dataFraction()
	for _, k := range []int{kind(data), kind(!data)} {
		list := l.slots[from.ID][k]
		start := int(scatter(uint32(len(l.moves))) >> 8) // or the first placement groups would get all moves
		for i := range list {
			at := (start + i) % len(list)
			pg, slot := &l.pgs[list[at].pg], list[at].slot
			if l.fitIn(pg, slot, to.in[levelRack], s.limits) != fitsNow || l.fitIn(pg, slot, to.in[levelNode], s.limits) != fitsNow {
				continue
			}
			if l.weakens(pg, slot, to) {
				continue
			}
			if l.fitIn(pg, slot, to.in[levelDrive], s.limits) == fitsNow && to.hasRoom(l.slotBytes(pg, slot)) {
				l.slots[from.ID][k] = slices.Delete(list, at, at+1)
				l.move(pg, slot, to, cluster.MoveBalance)
				return true
			}
			refuses = to.in[levelDrive] // another drive of the node may take it
		}
	}
	l.failed[pair{from, refuses}] = true
	return false
}
