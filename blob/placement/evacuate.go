package placement

import (
	"cmp"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
)

// evacuate plans the moves off drives that are out or draining, reverses the rebuilds of drives that have returned, and
// redirects the moves to full drives.
func (p *planner) evacuate() {
	pgs := p.byRedundancy()
	for _, pg := range pgs {
		for slot, id := range pg.Drives {
			switch d, m := p.byID[id], pg.Move(uint8(slot)); {
			case d.Out:
				p.leave(pg, slot, cluster.MoveRebuild)
			case m == nil:
			case m.Reason == cluster.MoveRebuild && p.revert(pg, slot, m.Sources[:1]):
			case d.working && (p.in.Drain || p.in.View.Urgent(pg, m)):
				p.redirect(pg, m)
			}
		}
	}
	if !p.in.Drain {
		return
	}
	for _, pg := range pgs {
		for slot, id := range pg.Drives {
			if d := p.byID[id]; !d.Out && d.Mode != cluster.ModeIn {
				p.leave(pg, slot, cluster.MoveDrain)
			}
		}
	}
}

// byRedundancy returns the placement groups that may need evacuation, those that survive the fewest further losses first.
func (p *planner) byRedundancy() []*cluster.PG {
	var pgs []*cluster.PG
	spare := make([]int, len(p.pgs))
	for i := range p.pgs {
		pg := &p.pgs[i]
		if len(pg.Moves) == 0 && !slices.ContainsFunc(pg.Drives, func(id ident.Drive) bool { return !p.byID[id].takes }) {
			continue
		}
		pgs, spare[i] = append(pgs, pg), int(pg.Profile.M)
		for slot := range pg.Drives {
			if p.lacks(pg, slot) {
				spare[i]--
			}
		}
	}
	// Sets that are spread alike get the same estimate, although the older one may have all the data.
	// Mixing them keeps the sum right when there is room for only some of the slots.
	slices.SortFunc(pgs, func(a, b *cluster.PG) int {
		return cmp.Or(cmp.Compare(spare[a.ID], spare[b.ID]), cmp.Compare(scatter(uint32(a.ID)), scatter(uint32(b.ID))))
	})
	return pgs
}

// revert gives a slot back to the first of some of its sources that can have it. That drive still has shards of the
// slot, so its free space does not matter. While the target can finish the move, the group must not end up weaker.
func (p *planner) revert(pg *cluster.PG, slot int, sources []ident.Drive) bool {
	target := p.byID[pg.Drives[slot]]
	for _, id := range sources {
		d := p.byID[id]
		if d.available() && p.fits(pg, slot, d, p.setOf[pg.ID].limits) && (!target.available() || !p.weakens(pg, slot, d)) {
			p.move(pg, slot, d, cluster.MoveRevert)
			return true
		}
	}
	return false
}

// leave moves a slot off its drive, or records why it cannot.
func (p *planner) leave(pg *cluster.PG, slot int, reason cluster.MoveReason) {
	if m := pg.Move(uint8(slot)); m != nil && p.revert(pg, slot, m.Sources) {
		return
	}
	if cause, ok := p.relocate(pg, slot, reason); !ok {
		p.blocked[Blocked{Drive: pg.Drives[slot], Cause: cause}]++
	}
}

// redirect gives a move another target if its own is close to full. Unlike leave, it needs room on a
// source too, so the slot cannot go back and forth between full drives. A move that stays on a full
// target is stuck. It blocks the drive that is rebuilt or drained, or else its target.
func (p *planner) redirect(pg *cluster.PG, m *cluster.Move) {
	to := p.byID[pg.Drives[m.Slot]]
	full := to.full(p.slotBytes(pg, int(m.Slot)))
	if !full && !to.overfilled() {
		return
	}
	if _, ok := p.relocate(pg, int(m.Slot), m.Reason); ok || !full {
		return
	}
	i := slices.IndexFunc(m.Sources, func(id ident.Drive) bool { return p.byID[id].Out })
	if i < 0 {
		i = slices.IndexFunc(m.Sources, func(id ident.Drive) bool { return !p.byID[id].takes })
	}
	blocked := Blocked{Drive: to.ID, Cause: NoSpace} // not OtherMove: that move may be stuck as well
	if i >= 0 {
		blocked.Drive = m.Sources[i]
	}
	p.blocked[blocked]++
	p.stuck++
}

// relocate moves a slot to the best other drive that has room. If there is none, it returns the cause and false.
func (p *planner) relocate(pg *cluster.PG, slot int, reason cluster.MoveReason) (Cause, bool) {
	from, l := p.byID[pg.Drives[slot]], p.setOf[pg.ID].limits
	givenUp := slices.ContainsFunc(pg.Holders(uint8(slot)), func(id ident.Drive) bool { return p.byID[id].givenUp() })
	restores := givenUp || reason == cluster.MoveRebuild
	to, cause := p.evacuationTarget(pg, slot, reason, restores)
	// A shard in a crowded rack is better than no shard, and balancing corrects it later. A rack that is out as a whole
	// is more likely to return, and would fill the others, so its slots wait until their drives are given up.
	if to == nil && (givenUp || (restores && from.in[levelRack].has(func(d *drive) bool { return d.takes }))) {
		for to == nil && l[levelRack] < len(pg.Drives) {
			l[levelRack]++
			to, cause = p.target(pg, slot, from.in[levelDrive], l, anyDrive)
		}
	}
	if to == nil {
		return cause, false
	}
	if len(p.in.View.SourcesAfter(pg, uint8(slot), to.ID)) > cluster.MaxMoveSources {
		return OtherMove, false
	}
	if (givenUp || reason == cluster.MoveDrain) && p.keepsProtectionOfSlot(pg, slot, to) == fitsNever {
		p.crowding++
	}
	p.move(pg, slot, to, reason)
	return cause, true
}

// keepsProtectionOfSlot is keepsProtection for a slot that may be moving already. Its shards are
// still on the sources, so a place that is as good as one of those is no loss.
func (p *planner) keepsProtectionOfSlot(pg *cluster.PG, slot int, to *drive) fit {
	best := fitsNever
	for _, id := range pg.Holders(uint8(slot)) {
		if from := p.byID[id]; id == pg.Drives[slot] || !from.Failed() {
			best = min(best, p.keepsProtection(pg, slot, from, to))
		}
	}
	return best
}

// evacuationTarget returns the best other drive within the limits, if possible one that keeps the
// group's protection. Only a drain, or a move that restores a lost shard, takes any other. The
// latter does not wait for the group's other moves.
//
// A drain may exceed a rack's limit as far as the floor allows: at 8+4, four racks have a limit of
// 3, but survive no more than three racks do.
func (p *planner) evacuationTarget(pg *cluster.PG, slot int, reason cluster.MoveReason, restores bool) (*drive, Cause) {
	s := p.setOf[pg.ID]
	highest := s.limits[levelRack]
	if floor := s.floor[levelRack]; reason == cluster.MoveDrain && floor.reads > 0 {
		highest = max(highest, floor.limit(s.profile))
	}
	find := func(accepted fit) (to *drive, cause Cause) {
		allows := func(d *drive) bool { return p.keepsProtectionOfSlot(pg, slot, d) <= accepted }
		for l := s.limits; to == nil && l[levelRack] <= highest && (restores || cause != OtherMove); l[levelRack]++ {
			to, cause = p.target(pg, slot, p.byID[pg.Drives[slot]].in[levelDrive], l, allows)
		}
		return to, cause
	}
	if to, cause := find(fitsNow); to != nil {
		return to, cause
	}
	to, cause := find(fitsLater)
	switch {
	case !restores && (to != nil || cause == OtherMove):
		return nil, OtherMove
	case to != nil || (!restores && reason != cluster.MoveDrain):
		return to, cause
	}
	return find(fitsNever)
}
