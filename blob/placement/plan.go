package placement

import (
	"cmp"
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

// Plan returns the moves to start now: rebuilds, then drains, then balance moves. More may follow when these have ended.
// A slot is blocked by NoSpace only if the other moves will not make room for it.
func Plan(in Input) Result {
	p := newPlanner(in)
	res := p.plan()
	lacksSpace := func(b Blocked) bool { return b.Cause == NoSpace }
	if !in.Drain || res.Stuck > 0 || !slices.ContainsFunc(res.Blocked, lacksSpace) || !p.moving() {
		return res // in a pause, or with a full target, the moves may not end
	}
	end, _ := settle(p.finished(), (*planner).plan)
	for b, slots := range maps.Clone(p.blocked) {
		stays := func(e Blocked) bool { return e.Drive == b.Drive && lacksSpace(e) }
		if lacksSpace(b) && !slices.ContainsFunc(end.Blocked, stays) {
			delete(p.blocked, b)
			p.blocked[Blocked{Drive: b.Drive, Cause: OtherMove}] += slots
		}
	}
	return p.result()
}

// CheckDrain returns all moves off draining drives, and the slots that can never leave them, if drives were draining too.
// It assumes that every move ends. It ignores in.Drain and in.Balance.
func CheckDrain(in Input, drives []ident.Drive) Result {
	v := *in.View
	v.Drives = maps.Clone(v.Drives)
	for _, id := range drives {
		if old := v.Drives[id]; old != nil {
			d := *old
			d.Mode = cluster.ModeDrain
			v.Drives[id] = &d
		}
	}
	res, _ := settle(Input{View: &v, Working: in.Working, Drain: true}, (*planner).plan)
	res.Moves = slices.DeleteFunc(res.Moves, func(m Move) bool { return v.Drives[m.From].Mode == cluster.ModeIn })
	res.Blocked = slices.DeleteFunc(res.Blocked, func(b Blocked) bool { return v.Drives[b.Drive].Mode == cluster.ModeIn })
	return res
}

// Shares returns the fraction of all slots that each drive should have. Drives that take no data are left out. The sum is
// below 1 if the others cannot hold every slot.
func Shares(in Input) map[ident.Drive]float64 {
	p, total := newPlanner(in), 0
	for _, s := range p.sets {
		total += s.slots()
	}
	shares := map[ident.Drive]float64{}
	for _, s := range p.sets {
		for _, d := range p.drives {
			if d.takes {
				shares[d.ID] += s.ideal[d.ID] / float64(total)
			}
		}
	}
	return shares
}

// maxRounds bounds settle. A round ends all moves, and few moves wait for more than one other.
const maxRounds = 64

// settle plans and ends moves until none is left. It returns all moves, what stays blocked, and the final state.
func settle(in Input, plan func(*planner) Result) (Result, *planner) {
	var sum Result
	for round := 1; ; round++ {
		p := newPlanner(in)
		res := plan(p)
		sum.Moves = append(sum.Moves, res.Moves...)
		sum.Blocked = res.Blocked
		sum.Crowded += res.Crowded
		if round == maxRounds || !p.moving() {
			return sum, p
		}
		in = p.finished()
	}
}

// planner is the state of one plan.
type planner struct {
	*topology
	in    Input
	pgs   []cluster.PG // the table with the planned moves started
	sets  []*set
	setOf []*set  // index is ident.PG; nil for a retired one
	unit  float64 // the largest slot size of a set, in bytes

	moves   []Move
	blocked map[Blocked]int // the keys have no Slots

	stuck, crowding int // Result.Stuck and Result.Crowded
}

// moving reports whether there are unfinished or planned moves.
func (p *planner) moving() bool {
	return slices.ContainsFunc(p.pgs, func(pg cluster.PG) bool { return len(pg.Moves) > 0 })
}

func newPlanner(in Input) *planner {
	p := &planner{topology: newTopology(in.View), in: in, pgs: slices.Clone(in.View.PGs), blocked: map[Blocked]int{}}
	for _, d := range p.drives {
		d.space, d.working = in.Working[d.ID]
	}
	var s *set
	for i := range p.pgs {
		pg := &p.pgs[i]
		if pg.State == cluster.PGRetired {
			p.setOf = append(p.setOf, nil) // a recovery leaves such gaps within a set
			continue
		}
		if s == nil || pg.Set != p.pgs[s.pgs[0]].Set || pg.Profile != s.profile {
			n := len(p.byID)
			s = &set{
				profile: pg.Profile,
				load:    make([]int, n), data: make([]int, n), ideal: make([]float64, n), tolerance: make([]float64, n),
			}
			p.sets = append(p.sets, s)
		}
		s.pgs, p.setOf = append(s.pgs, pg.ID), append(p.setOf, s)
		for slot, id := range pg.Drives {
			s.count(id, slot, 1)
		}
	}
	p.estimate()
	policies := map[erasure.Profile]policy{}
	maps.Copy(policies, in.fixed)
	for _, s := range p.sets {
		if _, ok := policies[s.profile]; !ok {
			policies[s.profile] = p.policyFor(s.profile)
		}
		s.policy = policies[s.profile]
		s.share(p.topology, s.slots())
	}
	p.sumExcess()
	return p
}

// weight is the size of a set's slots relative to the largest. Empty slots count a little, because they will fill.
func (p *planner) weight(s *set) float64 {
	if p.unit == 0 {
		return 1
	}
	return max(s.bytes/p.unit, 2*epsilon)
}

func (p *planner) sumExcess() {
	for _, d := range p.drives {
		d.overall = 0
		for _, s := range p.sets {
			d.overall += s.excess(d) * p.weight(s)
		}
	}
}

func (p *planner) plan() Result {
	p.markSlowTargets()
	p.evacuate()
	p.eachRebuild(p.bypassSlowTarget)
	if p.in.Balance {
		p.balance(p.sets)
	}
	return p.result()
}

func (p *planner) result() Result {
	res := Result{Moves: p.moves, Stuck: p.stuck, Crowded: p.crowding}
	for b, slots := range p.blocked {
		b.Slots = slots
		res.Blocked = append(res.Blocked, b)
	}
	slices.SortFunc(res.Blocked, func(a, b Blocked) int { return cmp.Or(cmp.Compare(a.Drive, b.Drive), cmp.Compare(a.Cause, b.Cause)) })
	return res
}

// move adds a move to the plan and starts it in the planner's table.
func (p *planner) move(pg *cluster.PG, slot int, to *drive, reason cluster.MoveReason) {
	s := p.setOf[pg.ID]
	from := p.byID[pg.Drives[slot]]
	bytes := p.slotBytes(pg, slot)
	m := cluster.SlotMove{PG: pg.ID, Slot: uint8(slot), From: from.ID, To: to.ID, Reason: reason}
	p.moves = append(p.moves, Move{SlotMove: m, Bytes: uint64(bytes + 0.5)})

	started := cluster.Move{Slot: m.Slot, Sources: p.in.View.SourcesAfter(pg, m.Slot, to.ID), Reason: reason}
	pg.Moves = append(slices.DeleteFunc(slices.Clone(pg.Moves), func(old cluster.Move) bool { return old.Slot == m.Slot }), started)
	pg.Drives = slices.Clone(pg.Drives)
	pg.Drives[slot] = to.ID

	s.count(from.ID, slot, -1)
	s.count(to.ID, slot, 1)
	from.overall -= p.weight(s)
	to.overall += p.weight(s)
	from.outgoing += bytes
	to.incoming += bytes
	to.in[levelNode].incoming++
}

// finished returns the input as it will be when all unfinished and planned moves have ended.
func (p *planner) finished() Input {
	in, v := p.in, *p.in.View
	v.PGs = slices.Clone(p.pgs)
	for i := range v.PGs {
		v.PGs[i].Moves = nil
	}
	in.View, in.Working = &v, map[ident.Drive]Space{}
	for _, d := range p.drives {
		if d.working {
			size := d.space.Used + d.space.Free
			used := min(uint64(max(float64(d.space.Used)-d.moved+d.incoming-d.outgoing, 0)), size)
			in.Working[d.ID] = Space{Used: used, Free: size - used}
		}
	}
	return in
}
