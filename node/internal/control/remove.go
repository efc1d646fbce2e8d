package control

import (
	"context"
	"fmt"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

func (s *Service) remove(ctx context.Context, v *cluster.View, req admin.LayoutRequest) (admin.LayoutChange, error) {
	switch {
	case len(req.Nodes)+len(req.Drives) != 1:
		return admin.LayoutChange{}, oerr.Errorf(opLayout, oerr.InvalidArgument, "remove takes one node or one drive")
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
	sel, c := selection{drives: condition.DrivesOf(v, n.ID)}, condition.New(s.gatherData(ctx, v))
	notes, err := c.CheckRemoveNode(n.ID, abandon)
	if err != nil {
		return admin.LayoutChange{}, s.explainWait(ctx, err)
	}
	if n.ID == s.deps.Self { // the members stop talking to it, so it could not learn the result; a client tries its next endpoint
		return admin.LayoutChange{}, oerr.Errorf(opLayout, oerr.Unavailable, "node %s cannot remove itself; run the command again with --endpoint %s", n.Name, c.OtherEndpoint())
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: n.ID, Removed: true}}); err != nil {
		return admin.LayoutChange{}, err
	}
	if n.ID == 1 { // it founded the cluster
		notes = append(notes, "Its data folders hold credentials.json, which may be the only copy of the root key. Copy that file to a safe place before you empty them.")
	}
	return admin.LayoutChange{Summary: fmt.Sprintf("Removed node %s.", n.Name), Notes: notes, Drives: sel.numbers(),
		NextAction: "Stop its objstore process, and take it out of load balancers and DNS. To join again, it needs empty data folders and a new token."}, nil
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
	sel := selection{drives: []ident.Drive{d.ID}, name: condition.NameDrives(v, []ident.Drive{d.ID})}
	c := condition.New(s.gatherData(ctx, v))
	notes, err := c.CheckRemoveDrive(d.ID, abandon)
	if err != nil {
		return admin.LayoutChange{}, s.explainWait(ctx, err)
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, State: cluster.DriveRemoved}}); err != nil {
		return admin.LayoutChange{}, err
	}
	return admin.LayoutChange{Summary: fmt.Sprintf("Removed %s.", sel.name), Notes: notes, Drives: sel.numbers(),
		NextAction: fmt.Sprintf("Take %s off the command line of node %s before it next starts.", c.Path(d.ID), node)}, nil
}

// explainWait replaces a refusal's advice to wait for the moves by what holds them, if they stand
// still. The checks cannot tell, because only the movers know some of the holds.
func (s *Service) explainWait(ctx context.Context, refusal error) error {
	before, after, waits := strings.Cut(oerr.Message(refusal), condition.WaitForMoves)
	if !waits {
		return refusal
	}
	r, err := s.Rebalance(ctx)
	held := r.State == admin.RebalanceBlocked || r.State == admin.RebalancePaused ||
		(r.State == admin.RebalanceWaiting && len(r.Holds) > 0)
	if err != nil || !held {
		return refusal
	}
	status := fmt.Sprintf("The moves are %s: %s %s", r.State, r.Summary, r.NextAction)
	for _, hold := range r.Holds {
		status += "\nHeld: " + hold
	}
	return refusef("%s%s%s", before, status, after)
}
