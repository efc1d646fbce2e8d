// Package scaling implements admin.Scaler: it reports the moves of data, and checks and proposes the operator's changes.
// Any node answers, from the cluster map and a survey of the drives, and stores nothing. A Service is safe for concurrent use.
//
// status.go and plan.go report. mode.go drains and activates, remove.go removes, control.go handles maintenance, pause and
// cancel, and profile.go the erasure profile. selection.go resolves the names of nodes and drives.
package scaling

import (
	"context"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/condition"
	"objstore/cmd/objstore/internal/rebalance"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/placement"
	"objstore/repair"
)

const (
	op          = "admin.scaling"
	maxAttempts = 5 // of a change whose check the map keeps outdating
)

// Config is what a Service needs. Every field is required.
type Config struct {
	Self         ident.Node
	Source       cluster.Source
	Observe      func(context.Context, *cluster.View) *condition.Cluster
	Progress     func(context.Context) (repair.MoveProgress, error)
	RebuildAfter time.Duration // OBJ_REBUILD_AFTER
}

// Survey asks every member for its drives.
func (c Config) Survey(ctx context.Context, v *cluster.View) rebalance.Survey {
	return c.Observe(ctx, v).Survey()
}

// Service implements admin.Scaler.
type Service struct{ cfg Config }

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg} }

// view returns the newest map of a cluster that can move data.
func (s *Service) view(ctx context.Context) (*cluster.View, error) {
	if self := s.cfg.Source.View().Nodes[s.cfg.Self]; self != nil && self.Removed {
		return nil, oerr.Errorf(op, oerr.Unavailable, "node %s was removed from the cluster; ask another node", self.Name)
	}
	v, err := s.cfg.Source.Sync(ctx)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.Unavailable, "cannot read the cluster map; check objstore admin info: %w", err)
	}
	if err := condition.CheckMoves(v); err != nil {
		return nil, err
	}
	return v, nil
}

// ChangeLayout implements admin.Scaler. A change that was checked against an outdated map is checked again.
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
	return admin.LayoutChange{}, oerr.Errorf(op, oerr.Busy, "the cluster map changed during each of %d checks; run the command again", maxAttempts)
}

func (s *Service) change(ctx context.Context, v *cluster.View, req admin.LayoutRequest) (admin.LayoutChange, error) {
	switch req.Op {
	case admin.LayoutDrain:
		return s.drain(ctx, v, req.Selection)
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
	}
	return admin.LayoutChange{}, oerr.Errorf(op, oerr.InvalidArgument, "op: invalid value %q", req.Op)
}

func (s *Service) exec(ctx context.Context, cmd *cluster.Command) error {
	cmd.RequestID = ident.New()
	_, err := s.cfg.Source.Exec(ctx, cmd)
	return err
}

func (s *Service) setRebalance(ctx context.Context, value string) error {
	return s.exec(ctx, &cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRebalance: value}})
}

// everything is the planner's input if no pause, cancel or recovery held anything back.
func everything(v *cluster.View, survey rebalance.Survey) placement.Input {
	return placement.Input{View: v, Working: survey, Drain: true, Balance: true}
}

func cancelled(v *cluster.View) bool {
	return v.Setting[cluster.SettingRebalance] == cluster.RebalanceCancelled
}

func refusef(format string, args ...any) error {
	return oerr.Errorf(op, oerr.PreconditionFailed, format, args...)
}
