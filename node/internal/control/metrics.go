package control

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/metadata"
)

const countInterval = 10 * time.Second

// Run refreshes the metrics that need queries, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for retry.Pause(ctx, cadence.Align(countInterval)) {
		var pending, lost int64
		for _, g := range s.deps.Replicas.Leads() {
			query, cancel := context.WithTimeout(ctx, statusTimeout)
			a, err := s.deps.Router.GroupQuery(query, g, &metadata.Query{Op: metadata.QueryRepairCount})
			cancel()
			if err == nil {
				pending, lost = pending+a.Pending, lost+a.Lost
			}
		}
		s.pending.Store(pending)
		s.lost.Store(lost)
		s.health.Store(s.healthStats(ctx))
	}
}

// healthStats returns the cluster's condition if this node leads group 0. One node is enough, because it has to ask all others.
func (s *Service) healthStats(ctx context.Context) *metrics.HealthStats {
	if !s.deps.Replicas.LeadsConfig() {
		return nil
	}
	info := s.assess(ctx, s.deps.Source.View())
	stats := &metrics.HealthStats{Status: info.Health.Status, Redundancy: *info.Redundancy, Moves: info.Moves, Holds: info.Holds,
		Findings: map[admin.FindingKind]int{}, Usable: info.Usable}
	for _, f := range info.Health.All() {
		stats.Findings[f.Kind]++
	}
	for _, d := range info.Drives {
		if d.NearlyFull {
			stats.NearlyFullDrives++
		}
		if d.Out {
			stats.OutDrives++
		}
	}
	return stats
}

// HealthStats returns the cluster's last assessed condition, or nil if another node exports it.
func (s *Service) HealthStats() *metrics.HealthStats { return s.health.Load() }

// ClusterStats returns the metrics of the cluster map.
func (s *Service) ClusterStats() metrics.ClusterStats {
	v := s.deps.Source.View()
	st := metrics.ClusterStats{Formed: v.Formed, MapEpoch: v.Epoch, Buckets: len(v.Buckets), PolicyBytes: v.AccessBytes(), LastBackup: v.LastBackup()}
	for id, n := range v.Nodes {
		if n.Removed {
			continue
		}
		st.Nodes++
		if s.deps.Members.Alive(id) {
			st.NodesAlive++
		}
	}
	return st
}

// RepairStats returns the metrics of this node's repair worker.
func (s *Service) RepairStats() metrics.RepairStats {
	st := metrics.RepairStats{Pending: s.pending.Load(), Lost: s.lost.Load()}
	m := &s.deps.Repair.Metrics
	count := func(c *atomic.Int64) uint64 { return uint64(max(c.Load(), 0)) }
	st.Landed = count(&m.Landed)
	st.Rebuilt = count(&m.Rebuilt)
	st.Superseded = count(&m.Superseded)
	st.GivenUp, st.Failed = count(&m.Lost), count(&m.Failed)
	st.GarbageBlobs, st.Orphans = count(&m.GarbageBlobs), count(&m.Orphans)
	st.Verified = count(&m.VerifiedShards)
	st.Bad = count(&m.BadShards)
	st.Unknown = count(&m.UnknownShards)
	st.MovedShards, st.MovedBytes = count(&m.MovedShards), count(&m.MovedBytes)
	st.ReencodedBytes = count(&m.ReencodedBytes)
	st.GarbageWaiting, st.GarbageWaitingBytes = s.deps.Repair.GarbageWaiting()
	took, oldest := s.deps.Repair.VerifyLag()
	st.PassSeconds, st.OldestSeconds = took.Seconds(), oldest.Seconds()
	return st
}

// shardBytes returns this node's shard bytes by transport, from its metrics.
func (s *Service) shardBytes() map[string]int64 {
	s.gathering.Lock()
	defer s.gathering.Unlock()
	out := map[string]int64{}
	families, err := s.deps.Metrics.Gather()
	if err != nil {
		return out
	}
	for _, f := range families {
		if f.GetName() != "objstore_shard_bytes_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if l.GetName() == "transport" {
					out[l.GetValue()] += int64(m.GetCounter().GetValue())
				}
			}
		}
	}
	return out
}
