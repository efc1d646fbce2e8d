package control

import (
	"context"
	"maps"
	"slices"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

// RebalancePlan implements server.Scaler.
func (s *Service) RebalancePlan(ctx context.Context, drain admin.Selection) (admin.RebalancePlan, error) {
	var plan admin.RebalancePlan
	v, err := s.view(ctx)
	if err != nil {
		return plan, err
	}
	observed := condition.New(s.gatherData(ctx, v))
	survey := observed.Survey()
	if len(drain.Nodes)+len(drain.Drives) > 0 {
		sel, err := resolve(v, drain)
		if err != nil {
			return plan, err
		}
		crowded, err := observed.CheckDrain(sel.drives)
		if err != nil {
			plan.Refusal = oerr.Message(err)
		} else {
			v = withDrain(condition.AfterRetiring(v, observed.InTheWay(sel.drives)...), sel.drives)
		}
		if err == nil && crowded {
			plan.Notes = append(plan.Notes, condition.RackWarning)
		}
	}
	in := everything(v, survey)
	queued := placement.Plan(in).Moves
	started := startedMoves(v, survey.SlotBytes(v))
	plan.Moves = countByReason(started, queued)
	plan.Drives = driveShares(in, started, queued)
	if note := condition.UnlabelledNote(v); note != "" {
		plan.Notes = append(plan.Notes, note)
	}
	if plan.Refusal == "" {
		plan.UsableAfter = condition.UsableSpace(placement.Settled(in))
	}
	if v.Paused() {
		plan.Notes = append(plan.Notes, "only rebuilds run until objstore admin rebalance resume, because moves are paused")
	}
	if cancelled(v) {
		plan.Notes = append(plan.Notes, "balance moves do not start until objstore admin rebalance resume, because balancing was cancelled")
	}
	for _, h := range s.assessMoves(v, survey).Holds {
		plan.Notes = append(plan.Notes, observed.HoldMessage(h))
	}
	return plan, nil
}

// withDrain returns a copy of the map in which the drives are draining.
func withDrain(v *cluster.View, drives []ident.Drive) *cluster.View {
	next := *v
	next.Drives = maps.Clone(v.Drives)
	for _, id := range drives {
		d := *v.Drives[id]
		d.Mode = cluster.ModeDrain
		next.Drives[id] = &d
	}
	return &next
}

// startedMoves returns the unfinished moves, each from its oldest source. A move that restores redundancy counts as a rebuild.
func startedMoves(v *cluster.View, perSlot uint64) []placement.Move {
	var moves []placement.Move
	for i := range v.PGs {
		p := &v.PGs[i]
		for _, m := range p.Moves {
			move := placement.Move{PG: p.ID, Slot: m.Slot, To: p.Drives[m.Slot], Reason: m.Reason, Bytes: perSlot}
			if len(m.Sources) > 0 {
				move.From = m.Sources[0]
			}
			if v.Urgent(p, &m) {
				move.Reason = cluster.MoveRebuild
			}
			moves = append(moves, move)
		}
	}
	return moves
}

func countByReason(started, queued []placement.Move) []admin.MoveCount {
	byReason := map[cluster.MoveReason]admin.MoveCount{}
	for i, m := range slices.Concat(started, queued) {
		c := byReason[m.Reason]
		c.Reason, c.Bytes = m.Reason.String(), c.Bytes+m.Bytes
		if i < len(started) {
			c.Started++
		} else {
			c.Queued++
		}
		byReason[m.Reason] = c
	}
	counts := []admin.MoveCount{}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		counts = append(counts, byReason[reason])
	}
	return counts
}

func driveShares(in placement.Input, started, queued []placement.Move) []admin.DriveShare {
	v := in.View
	loads := in.View.Loads()
	ideal := placement.Shares(in)
	total := 0
	for _, load := range loads {
		total += load.Slots
	}
	shares := map[ident.Drive]admin.DriveShare{}
	for _, d := range presentDrives(v) {
		space, works := in.Working[d.ID]
		share := admin.DriveShare{DriveRef: driveRef(v, d), Rack: v.Nodes[d.Node].Rack, State: d.Mode.String(),
			Slots: loads[d.ID].Slots, PlannedSlots: loads[d.ID].Slots, IdealSlots: ideal[d.ID] * float64(total), UsedBytes: space.Used}
		if d.Out {
			share.State = "out"
		} else if !works {
			share.State = "down"
		}
		shares[d.ID] = share
	}
	for i, m := range slices.Concat(started, queued) {
		from, to := shares[m.From], shares[m.To]
		from.OutBytes, to.InBytes = from.OutBytes+m.Bytes, to.InBytes+m.Bytes
		if i < len(started) { // the table already gives the slot to the target
			from.Slots, to.Slots = from.Slots+1, to.Slots-1
		} else {
			from.PlannedSlots, to.PlannedSlots = from.PlannedSlots-1, to.PlannedSlots+1
		}
		shares[m.From], shares[m.To] = from, to
	}
	list := make([]admin.DriveShare, 0, len(shares))
	for _, d := range presentDrives(v) {
		list = append(list, shares[d.ID])
	}
	return list
}
