package control

import (
	"context"
	"fmt"

	"objstore/admin"
	"objstore/cluster"
	"objstore/node/internal/health/condition"
)

// Next actions.
const (
	actionNone   = "No action needed."
	actionWatch  = "To follow the moves, run: objstore admin rebalance status --wait"
	actionResume = "Run: objstore admin rebalance resume"
)

// drain proposes the epoch that it has checked, so that two drains that are only safe alone cannot both start.
func (s *Service) drain(ctx context.Context, v *cluster.View, req admin.LayoutRequest) (admin.LayoutChange, error) {
	sel, err := resolve(v, req.Selection)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	change := admin.LayoutChange{Summary: fmt.Sprintf("The drain of %s has already started.", sel.name), Drives: sel.numbers(), NextAction: actionWatch}
	if len(sel.where(v, func(d *cluster.Drive) bool { return d.Mode != cluster.ModeDrain })) > 0 {
		c := condition.New(s.gatherData(ctx, v))
		check := c.CheckDrain
		if req.AllowUnreadable {
			check = c.CheckRoom
			change.Notes = append(change.Notes, "Objects that cannot be read keep the drain from finishing. To give them up, run the remove command with --abandon-shards.")
		}
		crowded, err := check(sel.drives)
		if err != nil {
			return admin.LayoutChange{}, refusef("cannot drain %s: %w", sel.name, err)
		}
		if crowded {
			change.Notes = append(change.Notes, condition.RackWarning)
		}
		empty := c.InTheWay(sel.drives)
		if err := s.retireEmpty(ctx, v, empty); err != nil { // it raises the epoch, so the drain is checked again
			return admin.LayoutChange{}, err
		}
		for _, p := range empty {
			change.Notes = append(change.Notes, fmt.Sprintf("Profile %s holds no data, and is being retired.", p))
		}
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpDriveMode, Mode: cluster.ModeDrain, DriveIDs: sel.drives, Epoch: v.Epoch}); err != nil {
			return admin.LayoutChange{}, err
		}
		change.Summary = fmt.Sprintf("Draining %s.", sel.name)
	}
	noteHeld(v, &change)
	return change, nil
}

func (s *Service) activate(ctx context.Context, v *cluster.View, named admin.Selection) (admin.LayoutChange, error) {
	sel, err := resolve(v, named)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	change := admin.LayoutChange{Summary: fmt.Sprintf("Nothing to activate: no drive of %s is on standby or drained.", sel.name), Drives: sel.numbers(), NextAction: actionWatch}
	if len(sel.nodes) == 0 {
		change.Summary = fmt.Sprintf("Already active: %s.", sel.name)
	}
	if len(sel.where(v, func(d *cluster.Drive) bool { return d.Mode != cluster.ModeIn })) > 0 {
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpDriveMode, Mode: cluster.ModeIn, DriveIDs: sel.drives}); err != nil {
			return admin.LayoutChange{}, err
		}
		change.Summary = fmt.Sprintf("Activated %s. The cluster now balances its data.", sel.name)
	}
	if cancelled(v) {
		if err := s.setRebalance(ctx, ""); err != nil {
			return admin.LayoutChange{}, err
		}
		change.Notes = append(change.Notes, "Balancing was off since a cancel. It is on again for the whole cluster.")
	}
	if failed := sel.where(v, (*cluster.Drive).Failed); len(failed) > 0 {
		change.Notes = append(change.Notes, fmt.Sprintf("No data moves to %s while down or fenced; see objstore admin info.", condition.NameDrives(v, failed)))
	}
	noteHeld(v, &change)
	return change, nil
}

// noteHeld says so if the moves that a change asks for cannot start.
func noteHeld(v *cluster.View, change *admin.LayoutChange) {
	if v.Recovering() {
		change.Notes = append(change.Notes, "A disaster recovery is open, so no shard moves until you end it.")
	}
	if v.Paused() {
		change.Notes, change.NextAction = append(change.Notes, "Moves are paused, so no shard moves yet."), actionResume
	}
}
