package control

import (
	"context"
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

func (s *Service) maintenance(ctx context.Context, v *cluster.View, req admin.LayoutRequest) (admin.LayoutChange, error) {
	if len(req.Drives) > 0 || (req.AllNodes && len(req.Nodes) > 0) {
		return admin.LayoutChange{}, oerr.Errorf(opLayout, oerr.InvalidArgument, "maintenance takes either some nodes or all nodes")
	}
	sel := selection{nodes: members(v), name: "all nodes"}
	if !req.AllNodes {
		var err error
		if sel, err = resolve(v, req.Selection); err != nil {
			return admin.LayoutChange{}, err
		}
	}
	on := req.Op == admin.LayoutMaintenanceOn
	for _, n := range sel.nodes {
		if n.Maintenance == on {
			continue
		}
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpSetMaintenance, Node: &cluster.Node{ID: n.ID, Maintenance: on}}); err != nil {
			return admin.LayoutChange{}, oerr.Errorf(opLayout, oerr.KindOf(err), "stopped at node %s; run the command again: %w", n.Name, err)
		}
	}
	if !on {
		return admin.LayoutChange{Summary: fmt.Sprintf("Maintenance is off for %s. Automatic rebuild applies again, and counts the time that a drive has already been down.", sel.name)}, nil
	}
	change := admin.LayoutChange{Summary: fmt.Sprintf("Maintenance is on for %s. Drives that go down there are not rebuilt elsewhere.", sel.name),
		NextAction: "When the work is done, run the same command with off."}
	v = s.deps.Source.View()
	if warning := s.stopWarning(ctx, v, sel); warning != "" {
		change.Notes = append(change.Notes, warning)
	}
	var out []ident.Drive
	for _, d := range presentDrives(v) {
		if d.Out && slices.ContainsFunc(sel.nodes, func(n *cluster.Node) bool { return n.ID == d.Node }) {
			out = append(out, d.ID)
		}
	}
	if len(out) > 0 {
		change.Notes = append(change.Notes, fmt.Sprintf("The rebuild of %s had already started. Maintenance does not stop it.", condition.NameDrives(v, out)))
	}
	return change, nil
}

func (s *Service) pause(ctx context.Context) (admin.LayoutChange, error) {
	if err := s.setRebalance(ctx, cluster.RebalancePaused); err != nil {
		return admin.LayoutChange{}, err
	}
	return admin.LayoutChange{Summary: "Paused drain and balance moves, and re-encoding.", Notes: []string{rebuildsGoOn(s.deps.Source.View(), "pause")},
		NextAction: "To continue, run: objstore admin rebalance resume"}, nil
}

func (s *Service) resume(ctx context.Context, v *cluster.View) (admin.LayoutChange, error) {
	change := admin.LayoutChange{Summary: "Resumed all moves.", NextAction: actionWatch}
	switch {
	case cancelled(v):
		change.Summary = "Balancing is on again. Cancelled drains do not start again."
	case !v.Paused():
		return admin.LayoutChange{Summary: "Nothing to resume: moves are neither paused nor cancelled."}, nil
	}
	return change, s.setRebalance(ctx, "")
}

func (s *Service) cancel(ctx context.Context, v *cluster.View) (admin.LayoutChange, error) {
	// The map only knows of the moves that have started. Balancing that is paused or about to start has to stay off too.
	queued := placement.Plan(everything(v, s.observe(ctx, v).Survey())).Moves
	balancing := slices.ContainsFunc(queued, func(m placement.Move) bool { return m.Reason == cluster.MoveBalance })
	loads := v.Loads()
	draining := slices.ContainsFunc(presentDrives(v), func(d *cluster.Drive) bool {
		return d.Mode == cluster.ModeDrain && (loads[d.ID] != cluster.DriveLoad{} || v.ReplicasOn([]ident.Drive{d.ID}) > 0)
	})
	if balancing && !draining {
		if err := s.setRebalance(ctx, cluster.RebalanceCancelled); err != nil {
			return admin.LayoutChange{}, err
		}
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpCancelMoves}); err != nil {
		return admin.LayoutChange{}, err
	}
	return describeCancel(v, s.deps.Source.View()), nil
}

func describeCancel(before, after *cluster.View) admin.LayoutChange {
	var undrained []ident.Drive
	for _, d := range presentDrives(before) {
		if d.Mode == cluster.ModeDrain && after.Drives[d.ID].Mode == cluster.ModeIn {
			undrained = append(undrained, d.ID)
		}
	}
	change := admin.LayoutChange{Summary: "Nothing to cancel: no drain or balancing is under way."}
	switch {
	case len(undrained) > 0 && cancelled(after):
		change.Summary = fmt.Sprintf("Cancelled balancing and the drain of %s.", condition.NameDrives(after, undrained))
	case len(undrained) > 0:
		change.Summary = fmt.Sprintf("Cancelled the drain of %s. Balancing gives back the data that has already moved.", condition.NameDrives(after, undrained))
	case cancelled(after):
		change.Summary = "Cancelled balancing."
	}
	if n := countMoves(after, func(m *cluster.Move) bool { return m.Reason == cluster.MoveRevert }); n > 0 {
		change.Notes, change.NextAction = append(change.Notes, fmt.Sprintf("Reversing %s.", count(n, "unfinished move"))), actionWatch
	}
	if cancelled(after) {
		change.Notes = append(change.Notes, "Balancing stays off, also for new drives, until you run objstore admin rebalance resume.")
	}
	if before.Paused() {
		change.Notes = append(change.Notes, "The pause has ended.")
	}
	change.Notes = append(change.Notes, rebuildsGoOn(after, "cancel"))
	change.Notes = append(change.Notes, retirementsGoOn(after)...)
	return change
}

func rebuildsGoOn(v *cluster.View, what string) string {
	if n := countMoves(v, v.Rebuilds); n > 0 {
		return fmt.Sprintf("The rebuild of %s goes on: a %s never stops a rebuild.", count(n, "slot"), what)
	}
	return fmt.Sprintf("A %s never stops a rebuild.", what)
}

func countMoves(v *cluster.View, match func(*cluster.Move) bool) int {
	n := 0
	for i := range v.PGs {
		for j := range v.PGs[i].Moves {
			if match(&v.PGs[i].Moves[j]) {
				n++
			}
		}
	}
	return n
}
