package node

import (
	"context"
	"log/slog"
	"time"

	"objstore/internal/ident"
	"objstore/node/internal/health/outlier"
	"objstore/node/internal/storage/replicas"
)

func (s *storage) newOutliers(log *slog.Logger, probe func(context.Context, ident.Drive) error) *outlier.Monitor {
	return outlier.New(outlier.Config{Self: s.id.Node.ID, View: s.group0.View, Leader: s.hosts.ConfigLeader,
		Caller: s.transport.Client(), Path: s.transport.Path, Segments: s.transport.Segments,
		Drives: s.driveActivity, Probe: probe, Log: log})
}

// driveActivity combines the work of each drive's shard store with that of its Raft log.
func (s *storage) driveActivity() map[ident.Drive]outlier.Activity {
	all := map[ident.Drive]outlier.Activity{}
	add := func(id ident.Drive, oldest time.Duration, done uint64) {
		all[id] = outlier.Activity{Oldest: max(all[id].Oldest, oldest), Done: all[id].Done + done}
	}
	s.shards.Activity(add)
	s.hosts.Activity(add)
	return all
}

func (s *storage) leaderHints(outliers *outlier.Monitor) replicas.Hints {
	// A leader signs the requests of replication, which its target would refuse for a skewed clock.
	unfit := func(node ident.Node, drive ident.Drive) bool {
		return outliers.IsAside(node, drive) || s.hosts.Clock().Compare().Skewed[node]
	}
	return replicas.Hints{Alive: s.liveness().Alive, Severed: s.transport.Severed, Slow: unfit}
}
