package control

import (
	"context"
	"strings"
	"unicode"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

// recordPaths stores the present paths of drives in the map, for when a drive or its node is away.
// The drives of a node change in one command, so that two never share a path. A failure is left to
// the next pass, because it must not delay a rebuild.
func (s *Service) recordPaths(ctx context.Context, v *cluster.View, observed *condition.Cluster) {
	moved := map[ident.Node][]cluster.Drive{}
	for _, d := range presentDrives(v) {
		path := observed.Path(d.ID)
		storable := len(path) > 1 && len(path) <= cluster.MaxPathLen && !strings.ContainsFunc(path, unicode.IsControl)
		if path != d.Path && storable {
			moved[d.Node] = append(moved[d.Node],
				cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, DownSince: d.DownSince, Out: d.Out, Path: path})
		}
	}
	for node, drives := range moved {
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpDriveHealth, Drives: drives}); err != nil {
			s.deps.Log.Warn("cannot record the new paths of drives; retrying", "node", v.NodeName(node), "error", err)
			return
		}
		for _, d := range drives {
			s.deps.Log.Info("a drive has a new path", "drive", d.ID, "old_path", v.Drives[d.ID].Path, "new_path", d.Path)
		}
	}
}

// ownPath returns the present path of a drive of this node.
func (s *Service) ownPath(d *cluster.Drive) string {
	own, _ := s.deps.Drives.Status()
	return condition.PresentPath(s.deps.Source.View(), d, own)
}
