package placement

import "objstore/cluster"

const (
	// maxFill is the part of a drive that moves may fill.
	maxFill = 0.9
	// fitRounds is the number of iterations that separate the slot sizes of several sets.
	fitRounds = 100
)

// hasRoom reports whether a drive can take more bytes on top of those that are already on their way.
func (d *drive) hasRoom(bytes float64) bool {
	used := float64(d.space.Used)
	return d.space.Free > 0 && used+d.incoming+bytes <= maxFill*(used+float64(d.space.Free))
}

// estimate derives the sizes of slots from the use of the drives, and books the bytes of unfinished moves.
func (p *planner) estimate() {
	stored := make(map[*set][]float64, len(p.sets)) // slots whose shards are on each drive
	for _, s := range p.sets {
		stored[s] = make([]float64, len(p.byID))
		for id, load := range s.load {
			stored[s][id] = float64(load)
		}
	}
	moving := make([]bool, len(p.byID))
	p.eachMove(func(pg *cluster.PG, m *cluster.Move, left float64) {
		slots := stored[p.setOf[pg.ID]]
		slots[pg.Drives[m.Slot]] -= left
		slots[m.Sources[0]] += left
		for _, id := range pg.Holders(m.Slot) {
			moving[id] = true
		}
	})
	p.fit(stored)
	for _, d := range p.drives {
		if moving[d.ID] { // how much it has given or received is not known
			d.scale = -1
		}
	}
	p.eachMove(func(pg *cluster.PG, m *cluster.Move, left float64) {
		to, bytes := p.byID[pg.Drives[m.Slot]], left*p.slotBytes(pg, int(m.Slot))
		to.incoming += bytes
		to.in[levelNode].incoming++
		p.byID[m.Sources[0]].outgoing += bytes
	})
}

// eachMove visits the unfinished moves. left is the fraction of the metadata groups that have not done their part.
func (p *planner) eachMove(visit func(pg *cluster.PG, m *cluster.Move, left float64)) {
	groups := float64(max(len(p.in.View.Groups)-1, 1)) // group 0 has no shards
	for i := range p.pgs {
		pg := &p.pgs[i]
		for j := range pg.Moves {
			visit(pg, &pg.Moves[j], 1-float64(len(pg.Moves[j].Done))/groups)
		}
	}
}

// fit finds the slot size of each set that best explains the used bytes of the working drives, by expectation
// maximization. Sets that are spread alike cannot be told apart and get equal sizes. Their sum on a drive is still right.
func (p *planner) fit(stored map[*set][]float64) {
	for _, s := range p.sets {
		s.bytes = 1
	}
	rounds := fitRounds
	if len(p.sets) == 1 {
		rounds = 1 // exact
	}
	p.rescale(stored)
	for range rounds {
		for _, s := range p.sets {
			var slots, scaled float64
			for id, n := range stored[s] {
				if n > 0 && p.byID[id].scale >= 0 {
					slots += n
					scaled += n * p.byID[id].scale
				}
			}
			if slots > 0 {
				s.bytes *= scaled / slots
			}
		}
		p.rescale(stored)
	}
	for _, s := range p.sets {
		p.unit = max(p.unit, s.bytes)
	}
}

// rescale compares each drive's used bytes with what the slot sizes predict.
func (p *planner) rescale(stored map[*set][]float64) {
	predicted := make([]float64, len(p.byID))
	for _, s := range p.sets {
		for id, n := range stored[s] {
			predicted[id] += n * s.bytes
		}
	}
	for _, d := range p.drives {
		d.scale = -1
		if d.working && predicted[d.ID] > epsilon {
			d.scale = float64(d.space.Used) / predicted[d.ID]
		}
	}
}

// slotBytes estimates the size of a slot. All slots of a placement group are equally large, so its other drives speak
// for a drive that is dead, or is a replacement that is still filling.
func (p *planner) slotBytes(pg *cluster.PG, slot int) float64 {
	var sum, known float64
	for _, id := range pg.Drives {
		if scale := p.byID[id].scale; scale >= 0 {
			sum += scale
			known++
		}
	}
	bytes := p.setOf[pg.ID].bytes
	if known == 0 {
		return bytes
	}
	return bytes * max(p.byID[pg.Drives[slot]].scale, sum/known)
}
