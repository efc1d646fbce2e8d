package scaling

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/rebalance"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/placement"
)

// Next actions.
const (
	actionNone   = "No action needed."
	actionWatch  = "To follow the moves, run: objstore admin rebalance status --wait"
	actionResume = "Run: objstore admin rebalance resume"
)

// drain proposes the epoch that it has checked, so that two drains that are only safe alone cannot both start.
func (s *Service) drain(ctx context.Context, v *cluster.View, named admin.Selection) (admin.LayoutChange, error) {
	sel, err := resolve(v, named)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	change := admin.LayoutChange{Summary: fmt.Sprintf("The drain of %s has already started.", sel.name), Drives: sel.numbers(), NextAction: actionWatch}
	if len(sel.where(v, func(d *cluster.Drive) bool { return d.Mode != cluster.ModeDrain })) > 0 {
		if err := checkDrain(v, s.cfg.Survey(ctx, v), sel.drives); err != nil {
			return admin.LayoutChange{}, refusef("cannot drain %s: %w", sel.name, err)
		}
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpDriveMode, Mode: cluster.ModeDrain, DriveIDs: sel.drives, Epoch: v.Epoch}); err != nil {
			return admin.LayoutChange{}, err
		}
		change.Summary = fmt.Sprintf("Draining %s.", sel.name)
	}
	noteHeld(v, &change)
	return change, nil
}

// checkDrain reports why the drives cannot be drained safely.
func checkDrain(v *cluster.View, survey rebalance.Survey, drives []ident.Drive) error {
	if err := checkReadable(v, survey, drives); err != nil {
		return err
	}
	if blocked := placement.CheckDrain(everything(v, survey), drives).Blocked; len(blocked) > 0 {
		return explainBlocked(v, survey, drives, blocked)
	}
	return v.CheckMetadataDrain(drives)
}

// explainBlocked names the cause and the fix for slots that could never leave their drives.
func explainBlocked(v *cluster.View, survey rebalance.Survey, drives []ident.Drive, blocked []placement.Blocked) error {
	if !slices.ContainsFunc(blocked, func(b placement.Blocked) bool { return b.Cause != placement.NoSpace }) {
		return refusef("the other drives lack space for the data. Add a drive or a node, or delete objects")
	}
	var widest erasure.Profile
	for i := range v.PGs {
		if p := v.PGs[i].Profile; p.N() > widest.N() {
			widest = p
		}
	}
	nodes, usable := map[ident.Node]bool{}, 0
	var unused []ident.Drive
	for _, d := range presentDrives(v) {
		switch _, works := survey[d.ID]; {
		case slices.Contains(drives, d.ID):
		case works && d.TakesData():
			nodes[d.Node], usable = true, usable+1
		default:
			unused = append(unused, d.ID)
		}
	}
	cause, fix := "the other nodes cannot take the shards without putting too many of one object on a node or in a rack", "Add a node first"
	if len(members(v)) == 1 {
		cause, fix = fmt.Sprintf("profile %s needs %s, but %d would remain", widest, count(widest.N(), "drive"), usable), "Add a drive first"
	} else if len(nodes) < widest.N() {
		cause = fmt.Sprintf("profile %s needs %s, but %d would remain", widest, count(widest.N(), "node"), len(nodes))
	}
	if len(unused) > 0 {
		fix += fmt.Sprintf(", or start or activate what takes no data now: %s", nameDrives(v, unused))
	}
	return refusef("%s. %s", cause, fix)
}

// checkReadable refuses if a placement group on the drives has too few readable slots to rebuild the others.
func checkReadable(v *cluster.View, survey rebalance.Survey, drives []ident.Drive) error {
	answered := map[ident.Node]bool{}
	for id := range survey {
		answered[v.Drives[id].Node] = true
	}
	unreadable := func(id ident.Drive) bool { // a survey omits fenced drives, which still serve reads
		_, works := survey[id]
		d := v.Drives[id]
		return !works && (d.State != cluster.DriveFenced || !answered[d.Node])
	}
	groups, down := 0, map[ident.Drive]bool{}
	for i := range v.PGs {
		p := &v.PGs[i]
		var away []ident.Drive
		concerned := false
		for slot := range p.Drives {
			holders := p.Holders(uint8(slot))
			concerned = concerned || slices.ContainsFunc(holders, func(id ident.Drive) bool { return slices.Contains(drives, id) })
			if at := slices.IndexFunc(holders, unreadable); at >= 0 {
				away = append(away, holders[at])
			}
		}
		if concerned && len(away) > int(p.Profile.M) {
			groups++
			for _, id := range away {
				down[id] = true
			}
		}
	}
	if groups == 0 {
		return nil
	}
	return refusef("the data of %s cannot be read without %s. Bring back what is down, then try again",
		count(groups, "placement group"), nameDrives(v, slices.Sorted(maps.Keys(down))))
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
		change.Notes = append(change.Notes, fmt.Sprintf("No data moves to %s while down or fenced; see objstore admin info.", nameDrives(v, failed)))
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
