package placement

import "objstore/cluster"

// A rebuild ends with its slowest target, and the shards that wait for one slow drive take up the
// streams of its whole node. Such rebuilds therefore get another target.
//
// A target may also seem slow because it is busy. The invariant is that a wrong verdict costs little:
// a slot changes its target at most once, most targets keep their slots, and protection does not fall.

// slowShare is the largest part of the targets, one in so many, that is bypassed.
const slowShare = 3

// bypassSlowTargets redirects the unfinished rebuilds to Input.Slow, and sets drive.bypassed.
func (p *planner) bypassSlowTargets() {
	if !p.safeGrowth() {
		return
	}
	targets, slow := map[*drive]bool{}, map[*drive]bool{}
	p.eachRebuild(func(_ *cluster.PG, m cluster.Move, to *drive) {
		targets[to] = true
		if p.in.Slow[to.ID] {
			slow[to] = true
		}
		for _, id := range m.Sources[1:] {
			p.byID[id].bypassed = true
		}
	})
	if len(slow) > max(len(targets)/slowShare, 1) {
		return
	}
	p.eachRebuild(func(pg *cluster.PG, m cluster.Move, to *drive) {
		if !slow[to] || len(m.Sources) > 1 {
			return
		}
		slot := int(m.Slot)
		allows := func(d *drive) bool { return !p.in.Slow[d.ID] && !d.bypassed && !p.weakens(pg, slot, d) }
		if other, _ := p.target(pg, slot, to.in[levelDrive], p.setOf[pg.ID].limits, allows); other != nil {
			p.move(pg, slot, other, m.Reason)
			to.bypassed = true
		}
	})
}

// eachRebuild calls f for the rebuilds that had started before this plan, and that it has not changed.
func (p *planner) eachRebuild(f func(pg *cluster.PG, m cluster.Move, to *drive)) {
	for i := range p.pgs {
		pg := &p.pgs[i]
		for _, m := range pg.Moves {
			if m.Epoch != 0 && m.Reason == cluster.MoveRebuild {
				f(pg, m, p.byID[pg.Drives[m.Slot]])
			}
		}
	}
}
