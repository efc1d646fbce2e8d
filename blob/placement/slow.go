package placement

import "objstore/cluster"

// A rebuild ends with its slowest target, and the shards that wait for one slow drive take up the
// streams of its whole node. Such rebuilds therefore get another target.
//
// A target may also seem slow because it is busy. The invariant is that a wrong verdict at most repeats
// a slot's work once: only its first target is bypassed, and protection does not fall.

// slowShare is the largest part of a slot's possible targets, one in so many, that is bypassed.
// The rest could not do the work of more.
const slowShare = 3

// markSlowTargets sets drive.slow and drive.bypassed.
func (p *planner) markSlowTargets() {
	for _, d := range p.drives {
		d.slow = p.in.Slow[d.ID]
	}
	p.eachRebuild(func(_ *cluster.PG, m cluster.Move, _ *drive) {
		for _, id := range m.Sources[1:] {
			p.byID[id].bypassed = true
		}
	})
}

// bypassSlowTarget redirects a rebuild whose target is slow.
func (p *planner) bypassSlowTarget(pg *cluster.PG, m cluster.Move, to *drive) {
	if !to.slow || len(m.Sources) > 1 {
		return
	}
	slot, l := int(m.Slot), p.setOf[pg.ID].limits
	prompt := func(d *drive) bool { return !d.slow && !d.bypassed }
	possible, slow := 0, 0
	for _, d := range p.drives {
		if d.available() && p.fits(pg, slot, d, l) {
			possible++
			if !prompt(d) {
				slow++
			}
		}
	}
	if slow > max(possible/slowShare, 1) {
		return
	}
	allows := func(d *drive) bool { return prompt(d) && !p.weakens(pg, slot, d) }
	if other, _ := p.target(pg, slot, to.in[levelDrive], l, allows); other != nil {
		p.move(pg, slot, other, m.Reason)
		to.bypassed = true
	}
}

// eachRebuild calls f for the rebuilds that had started before this plan, and that it has not changed.
func (p *planner) eachRebuild(f func(pg *cluster.PG, m cluster.Move, to *drive)) {
	for i := range p.pgs {
		pg := &p.pgs[i]
		for _, m := range pg.Moves {
			if m.Epoch != 0 && p.in.View.Rebuilds(&m) {
				f(pg, m, p.byID[pg.Drives[m.Slot]])
			}
		}
	}
}
