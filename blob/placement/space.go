package placement

import "objstore/cluster"

// The limits maxFill and overFill, for comparison with Space.FillPercent.
const (
	MaxFillPercent  = int(100 * maxFill)
	OverFillPercent = int(100 * overFill)
)

const (
	// maxFill is the part of a drive's space for shards that moves are planned to fill.
	maxFill = 0.9
	// overFill is where moves to a drive look for another. It is above maxFill, so that a small
	// error of the estimates does not send slots back and forth.
	overFill = 0.95
	// segmentBytes is the smallest segment of a shard store. With less room it refuses small shards.
	segmentBytes = 4 << 20
	// fitRounds is the number of iterations that separate the slot sizes of several sets.
	fitRounds = 100
)

// SpaceOf converts what a node reports about a drive: the bytes of its shards, and the free and
// reserved bytes of its file system.
func SpaceOf(used, free, reserve uint64) Space {
	return Space{Used: used, Free: free - min(free, reserve+segmentBytes)}
}

// FillPercent returns how much of a drive's space for shards is used.
func (s Space) FillPercent() int {
	if s.Free == 0 {
		return 100
	}
	return int(100 * float64(s.Used) / (float64(s.Used) + float64(s.Free)))
}

// hasRoom reports whether a drive can take a slot of this size.
//
// The map does not say how far a move has come: with one large bucket, all metadata groups but one
// finish their part at once. An unfinished move therefore counts in full until it ends, although
// some of its bytes are in Used as well. The invariant is that the moves to a drive fit together,
// and that it is not full when they end.
func (d *drive) hasRoom(bytes float64) bool {
	used, free := float64(d.space.Used), float64(d.space.Free)
	return free > 0 && used+d.incoming+bytes <= maxFill*(used+free) && d.incoming+2*bytes <= free
}

// full reports whether a drive may be refusing the shards of a slot of this size.
func (d *drive) full(bytes float64) bool { return d.space.Free == 0 || float64(d.space.Free) < bytes }

// overfilled reports whether a drive is close to full.
func (d *drive) overfilled() bool {
	return float64(d.space.Used) > overFill*(float64(d.space.Used)+float64(d.space.Free))
}

// estimate derives the sizes of slots from the use of the drives, and books the bytes of unfinished moves.
func (p *planner) estimate() {
	stored := make(map[*set][]float64, len(p.sets)) // slots on each drive before the unfinished moves
	for _, s := range p.sets {
		stored[s] = make([]float64, len(p.byID))
		for id, load := range s.load {
			stored[s][id] = float64(load)
		}
	}
	moving := make([]bool, len(p.byID))
	p.eachMove(func(pg *cluster.PG, m *cluster.Move) {
		const trace = 1e-9 // of a slot, so that the bytes on a new drive count for the set
		slots := stored[p.setOf[pg.ID]]
		slots[pg.Drives[m.Slot]] -= 1 - trace
		slots[m.Sources[0]]++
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
	p.eachMove(func(pg *cluster.PG, m *cluster.Move) {
		to, bytes := p.byID[pg.Drives[m.Slot]], p.slotBytes(pg, int(m.Slot))
		to.incoming += bytes
		to.in[levelNode].incoming++
		p.byID[m.Sources[0]].outgoing += bytes
	})
	for _, d := range p.drives {
		gained := float64(d.space.Used)
		for _, s := range p.sets {
			gained -= stored[s][d.ID] * s.bytes
		}
		d.moved = min(max(gained, -d.outgoing), d.incoming)
	}
}

// eachMove visits the unfinished moves.
func (p *planner) eachMove(visit func(*cluster.PG, *cluster.Move)) {
	for i := range p.pgs {
		pg := &p.pgs[i]
		for j := range pg.Moves {
			visit(pg, &pg.Moves[j])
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
		if d.working && predicted[d.ID] > 0 {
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
