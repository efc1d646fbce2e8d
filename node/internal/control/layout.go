package control

import (
	"context"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

const (
	opLayout    = "admin.scaling"
	maxAttempts = 5 // of a change whose check the map keeps outdating
)

// view returns the newest map of a cluster that can move data.
func (s *Service) view(ctx context.Context) (*cluster.View, error) {
	if self := s.deps.Source.View().Nodes[s.deps.Self]; self != nil && self.Removed {
		return nil, oerr.Errorf(opLayout, oerr.Unavailable, "node %s was removed from the cluster; ask another node", self.Name)
	}
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return nil, oerr.Errorf(opLayout, oerr.Unavailable, "cannot read the cluster map; check objstore admin info: %w", err)
	}
	if err := condition.CheckMoves(v); err != nil {
		return nil, err
	}
	return v, nil
}

// ChangeLayout implements server.Scaler. A change that was checked against an outdated map is checked again.
func (s *Service) ChangeLayout(ctx context.Context, req admin.LayoutRequest) (admin.LayoutChange, error) {
	for range maxAttempts {
		v, err := s.view(ctx)
		if err != nil {
			return admin.LayoutChange{}, err
		}
		if change, err := s.change(ctx, v, req); !oerr.Is(err, oerr.StaleEpoch) {
			return change, err
		}
	}
	return admin.LayoutChange{}, oerr.Errorf(opLayout, oerr.Busy, "the cluster map changed during each of %d checks; run the command again", maxAttempts)
}

func (s *Service) change(ctx context.Context, v *cluster.View, req admin.LayoutRequest) (admin.LayoutChange, error) {
	switch req.Op {
	case admin.LayoutDrain:
		return s.drain(ctx, v, req)
	case admin.LayoutActivate:
		return s.activate(ctx, v, req.Selection)
	case admin.LayoutRemove:
		return s.remove(ctx, v, req)
	case admin.LayoutMaintenanceOn, admin.LayoutMaintenanceOff:
		return s.maintenance(ctx, v, req)
	case admin.LayoutPause:
		return s.pause(ctx)
	case admin.LayoutResume:
		return s.resume(ctx, v)
	case admin.LayoutCancel:
		return s.cancel(ctx, v)
	case admin.LayoutSetProfile:
		return s.setProfile(ctx, v, req.Profile)
	case admin.LayoutRetireProfile:
		return s.retireProfile(ctx, v, req.Profile)
	case admin.LayoutReopenProfile:
		return s.reopenProfile(ctx, v, req.Profile)
	}
	return admin.LayoutChange{}, oerr.Errorf(opLayout, oerr.InvalidArgument, "op: invalid value %q", req.Op)
}

func (s *Service) setRebalance(ctx context.Context, value string) error {
	return s.exec(ctx, &cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRebalance: value}})
}

// everything is the planner's input if no pause, cancel or recovery held anything back.
func everything(v *cluster.View, survey condition.Survey) placement.Input {
	return placement.Input{View: v, Working: survey, Drain: true, Balance: true}
}

func cancelled(v *cluster.View) bool {
	return v.Setting[cluster.SettingRebalance] == cluster.RebalanceCancelled
}

func refusef(format string, args ...any) error {
	return oerr.Errorf(opLayout, oerr.PreconditionFailed, format, args...)
}
