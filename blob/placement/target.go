package placement

import (
	"cmp"
	"slices"

	"objstore/cluster"
)

// fit says whether a slot may move into a failure domain. Higher is worse.
type fit uint8

const (
	fitsNow   fit = iota
	fitsLater     // when another move of the placement group has ended
	fitsNever
)

// shardsIn counts the slots of a placement group, except one, that belong to a domain. leaving counts the further slots
// that have a live source there: their shards are on either side until the move ends.
func (p *planner) shardsIn(pg *cluster.PG, except int, dom *domain) (placed, leaving int) {
	for slot, id := range pg.Drives {
		if slot != except && p.byID[id].in[dom.level] == dom {
			placed++
		}
	}
	for i := range pg.Moves {
		m := &pg.Moves[i]
		if int(m.Slot) == except || p.byID[pg.Drives[m.Slot]].in[dom.level] == dom {
			continue
		}
		for _, id := range m.Sources {
			if d := p.byID[id]; d.in[dom.level] == dom && !d.Failed() {
				leaving++
				break
			}
		}
	}
	return placed, leaving
}

// fitIn checks one domain. A slot may always stay in the domain that it is in.
func (p *planner) fitIn(pg *cluster.PG, slot int, dom *domain, l limits) fit {
	if (l[dom.level] >= len(pg.Drives) && dom.level > levelDrive) || p.byID[pg.Drives[slot]].in[dom.level] == dom {
		return fitsNow
	}
	switch placed, leaving := p.shardsIn(pg, slot, dom); {
	case placed >= l[dom.level]:
		return fitsNever
	case placed+leaving >= l[dom.level]:
		return fitsLater
	}
	return fitsNow
}

// fits reports whether a slot may move to a drive now, space aside.
func (p *planner) fits(pg *cluster.PG, slot int, to *drive, l limits) bool {
	for _, dom := range slices.Backward(to.in[:]) {
		if p.fitIn(pg, slot, dom, l) != fitsNow {
			return false
		}
	}
	return true
}

// search looks for the best drive for one slot.
type search struct {
	*planner
	pg     *cluster.PG
	slot   int
	limits limits
	leave  *domain // the slot must leave this domain
	bytes  float64
	allows func(*drive) bool

	best  *drive
	cause Cause // if best is nil
}

// target returns the best allowed drive for a slot outside the domain leave, or nil and the cause.
func (p *planner) target(pg *cluster.PG, slot int, leave *domain, l limits, allows func(*drive) bool) (*drive, Cause) {
	q := search{planner: p, pg: pg, slot: slot, limits: l, leave: leave, bytes: p.slotBytes(pg, slot), allows: allows}
	q.visit(p.root, fitsNow)
	return q.best, q.cause
}

func (q *search) visit(parent *domain, above fit) {
	for _, dom := range parent.children {
		d := dom.drive
		if dom == q.leave || (d != nil && (!d.available() || (q.best != nil && !q.better(d, q.best)))) {
			continue
		}
		switch f := max(above, q.fitIn(q.pg, q.slot, dom, q.limits)); {
		case f == fitsNever:
		case d == nil:
			q.visit(dom, f)
		case !q.allows(d):
		case !d.hasRoom(q.bytes):
			q.cause = max(q.cause, NoSpace)
		case f == fitsLater:
			q.cause = OtherMove
		default:
			q.best = d
		}
	}
}

// better prefers the drive that is furthest below its share, unless it is too small. Among equals it prefers the node
// with the fewest incoming moves, because a target reads k shards for each one that it rebuilds.
func (q *search) better(a, b *drive) bool {
	s := q.setOf[q.pg.ID]
	if c := cmp.Compare(q.overload(s, a), q.overload(s, b)); c != 0 {
		return c < 0
	}
	if c := cmp.Or(cmp.Compare(s.rank(a), s.rank(b)), cmp.Compare(a.in[levelNode].incoming, b.in[levelNode].incoming)); c != 0 {
		return c < 0
	}
	return cmp.Or(s.compare(a, b), cmp.Compare(s.kindExcess(a, q.slot), s.kindExcess(b, q.slot))) < 0
}

// crowded reports whether a domain has more slots of a placement group than its limit.
func (p *planner) crowded(pg *cluster.PG, dom *domain) bool {
	placed, _ := p.shardsIn(pg, -1, dom)
	return placed > p.setOf[pg.ID].limits[dom.level]
}
