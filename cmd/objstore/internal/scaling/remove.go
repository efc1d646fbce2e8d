package scaling

import (
	"context"
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/rebalance"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func (s *Service) remove(ctx context.Context, v *cluster.View, req admin.LayoutRequest) (admin.LayoutChange, error) {
	switch {
	case len(req.Nodes)+len(req.Drives) != 1:
		return admin.LayoutChange{}, oerr.Errorf(op, oerr.InvalidArgument, "remove takes one node or one drive")
	case len(req.Nodes) == 1:
		return s.removeNode(ctx, v, req.Nodes[0], req.AbandonShards)
	}
	return s.removeDrive(ctx, v, req.Drives[0], req.AbandonShards)
}

func (s *Service) removeNode(ctx context.Context, v *cluster.View, name string, abandon bool) (admin.LayoutChange, error) {
	n, err := findNode(v, name)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	if n.Removed {
		return admin.LayoutChange{Summary: fmt.Sprintf("Node %s is already removed.", n.Name)}, nil
	}
	sel, survey := selection{drives: drivesOf(v, n.ID), name: "node " + n.Name}, s.cfg.Survey(ctx, v)
	notes, err := checkRemove(v, survey, sel, "objstore admin node drain "+n.Name, abandon)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	if n.ID == s.cfg.Self { // the members stop talking to it, so it could not learn the result; a client tries its next endpoint
		return admin.LayoutChange{}, oerr.Errorf(op, oerr.Unavailable, "node %s cannot remove itself; run the command again with --endpoint %s", n.Name, s.otherEndpoint(v, survey))
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: n.ID, Removed: true}}); err != nil {
		return admin.LayoutChange{}, err
	}
	return admin.LayoutChange{Summary: fmt.Sprintf("Removed node %s.", n.Name), Notes: notes, Drives: sel.numbers(),
		NextAction: "Stop its objstore process, and take it out of load balancers and DNS. To join again, it needs empty data folders and a new token."}, nil
}

// otherEndpoint returns the admin port of another member that has answered.
func (s *Service) otherEndpoint(v *cluster.View, survey rebalance.Survey) string {
	for _, d := range presentDrives(v) {
		if _, works := survey[d.ID]; works && d.Node != s.cfg.Self {
			return s.cfg.Scheme + v.Nodes[d.Node].Admin
		}
	}
	return "and the admin port of another node"
}

func (s *Service) removeDrive(ctx context.Context, v *cluster.View, id uint32, abandon bool) (admin.LayoutChange, error) {
	d, err := findDrive(v, id)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	if d.State == cluster.DriveRemoved {
		return admin.LayoutChange{Summary: fmt.Sprintf("Drive %d is already removed.", id)}, nil
	}
	node := v.Nodes[d.Node].Name
	sel := selection{drives: []ident.Drive{d.ID}, name: nameDrives(v, []ident.Drive{d.ID})}
	if len(drivesOf(v, d.Node)) == 1 {
		return admin.LayoutChange{}, refusef("cannot remove %s: it is the last drive of its node. Add another drive first, or run: objstore admin node remove %s", sel.name, node)
	}
	notes, err := checkRemove(v, s.cfg.Survey(ctx, v), sel, fmt.Sprintf("objstore admin drive drain %d", id), abandon)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, State: cluster.DriveRemoved}}); err != nil {
		return admin.LayoutChange{}, err
	}
	return admin.LayoutChange{Summary: fmt.Sprintf("Removed %s.", sel.name), Notes: notes, Drives: sel.numbers(),
		NextAction: fmt.Sprintf("Take %s off the command line of node %s before it next starts.", d.Path, node)}, nil
}

// needsDrain reports whether the selection has metadata replicas that may leave only if it is drained. Without a
// replacement, a group keeps the voter of a drive that is merely out.
func needsDrain(v *cluster.View, sel selection) bool {
	return v.ReplicasOn(sel.drives) > 0 && len(sel.where(v, func(d *cluster.Drive) bool { return d.Mode != cluster.ModeDrain })) > 0
}

// checkRemove refuses to remove drives that the cluster still needs. The notes say what abandon gives up.
func checkRemove(v *cluster.View, survey rebalance.Survey, sel selection, drainCommand string, abandon bool) (notes []string, err error) {
	const watch = "objstore admin rebalance status --wait"
	loads := v.Loads()
	slots, outgoing, replicas := 0, 0, v.ReplicasOn(sel.drives)
	for _, id := range sel.drives {
		slots, outgoing = slots+loads[id].Slots, outgoing+loads[id].Outgoing
	}
	staying := sel.where(v, func(d *cluster.Drive) bool {
		return d.Mode != cluster.ModeDrain && !d.Out && (loads[d.ID] != cluster.DriveLoad{} || v.ReplicasOn([]ident.Drive{d.ID}) > 0)
	})
	fix := "Wait for the moves to finish: " + watch
	if len(staying) > 0 {
		fix = "First run: " + drainCommand
	}
	sources := sel.where(v, func(d *cluster.Drive) bool { return loads[d.ID].Outgoing > 0 })
	alive := slices.ContainsFunc(sources, func(id ident.Drive) bool { _, works := survey[id]; return works || !v.Drives[id].Failed() })
	switch {
	case slots > 0:
		return nil, refusef("cannot remove %s: it holds %s. %s", sel.name, count(slots, "placement group slot"), fix)
	case alive:
		return nil, refusef("cannot remove %s: it still has the shards of %s. %s", sel.name, count(outgoing, "unfinished move"), fix)
	case replicas > 0:
		if needsDrain(v, sel) {
			fix = "First run: " + drainCommand
		}
		return nil, refusef("cannot remove %s: it holds %s. %s", sel.name, count(replicas, "metadata replica"), fix)
	case outgoing > 0 && !abandon:
		return nil, refusef("cannot remove %s: the rebuild of %s is unfinished and may need its shards. Wait for it: %s\n"+
			"If the rebuild cannot finish and the shards will never return, add --abandon-shards. Objects that have too few other shards are then lost permanently.",
			sel.name, count(outgoing, "slot"), watch)
	case outgoing > 0:
		notes = []string{fmt.Sprintf("Gave up its shards of %s. Objects that have too few other shards are lost; objstore admin lost lists them once repair has found them.",
			count(outgoing, "slot"))}
	}
	return notes, nil
}
