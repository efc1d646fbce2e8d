package rdmasetup

import (
	"cmp"
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/rdma"
)

// Info describes the rails and paths for the admin API and the metrics. It returns false if RDMA is off.
func (r *RDMA) Info() (admin.RDMAInfo, bool) {
	if r == nil {
		return admin.RDMAInfo{}, false
	}
	s := r.cfg.Settings
	info := admin.RDMAInfo{Node: uint32(r.self), On: true, MinSize: s.RDMAMinSize, Fallback: s.RDMAFallback, Plaintext: s.ShardTLS,
		PoolBytes: int64(r.mem.Len()), Pages: r.pages, Fallbacks: map[string]uint64{}, Fabric: r.fabricDoubts(), Check: r.KeptCheck()}
	for reason, c := range r.fallbacks {
		if v := c.Load(); v > 0 {
			info.Fallbacks[reason.String()] = v
		}
	}
	for _, rail := range r.fabric.Rails() {
		info.Rails = append(info.Rails, RailInfo(rail, r.fabric.RefusedHellos()))
	}
	for _, port := range r.fabric.Skipped() {
		info.Skipped = append(info.Skipped, admin.RDMASkippedPort{Port: port.Port.String(), Why: oerr.Message(port.Why)})
	}
	info.Peers = r.Peers()
	return info, true
}

// Peers returns the state of the connection to each peer on each rail. It is empty if RDMA is off.
func (r *RDMA) Peers() (peers []admin.RDMAPeer) {
	if r == nil {
		return nil
	}
	paths := r.fabric.Paths()
	slices.SortFunc(paths, func(a, b rdma.PathStats) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Rail, b.Rail)) })
	for _, p := range paths {
		transport := "tcp"
		if p.State == "ready" {
			transport = "rdma"
		}
		peers = append(peers, admin.RDMAPeer{Node: uint32(p.Node), Rail: p.Rail, Transport: transport, State: p.State,
			Generation: p.Generation, MTU: p.MTU, Failures: p.Failures, Why: oerr.StripOps(p.Why)})
	}
	return peers
}

// RailInfo describes a rail for the admin API and the metrics. refused counts invalid handshakes.
func RailInfo(r rdma.RailStats, refused uint64) admin.RDMARail {
	a := admin.RDMARail{Rail: r.Rail, Driver: r.Driver, NetDev: r.NetDev, Soft: r.Soft, Up: r.Up, State: oerr.StripOps(r.State), LinkLayer: r.LinkLayer,
		GID: r.GID, MTU: r.MTU, TrafficClass: r.Class, QueuePairs: r.QueuePairs, Regions: r.Regions, PinnedBytes: r.PinnedBytes,
		InflightBytes: r.InflightBytes, InflightMost: r.InflightMost, InflightLimit: r.InflightLimit, OfferedBytes: r.OfferedBytes,
		QuarantinedBytes: r.QuarantinedBytes, Unclosed: r.Unclosed, Lost: r.Lost, ServiceLevel: new(r.ServiceLevel), PKey: r.PKey,
		Counters: map[string]uint64{"offers": r.Offers, "reads": r.Reads, "pulled_bytes": r.PulledBytes, "failed_pulls": r.Failed,
			"connections": r.Connected, "failed_connections": r.ConnectFailed, "abandoned_offers": r.Abandoned, "stalls": r.Stalled,
			"undrained": r.Undrained, "unknown_completions": r.UnknownCompletion, "refused_access": r.Stopped, "async_events": r.AsyncEvents, "reopened": r.Reopened,
			"retry_exceeded": r.RetryExceeded, "rnr_exceeded": r.RNRExceeded, "flushed": r.Flushed, "remote_errors": r.RemoteErrors,
			"other_errors": r.OtherErrors, "refused_hellos": refused}}
	if hw, err := verbs.HWCounters(r.Device, r.Port); err == nil { // a driver that has none, or a device that is gone
		a.HW = hw
	}
	return a
}

// AddFacts adds the rails and the registered memory to what pfc-check knows about this node.
func (r *RDMA) AddFacts(f *fabric.NodeFacts) {
	if r == nil {
		return
	}
	backing := r.mem.Backing()
	f.PoolBytes = int64(r.mem.Len())
	f.Pages = r.pages
	f.HugePages = backing == verbs.BackingHugeTLB
	for _, rail := range r.fabric.Rails() {
		f.Rails = append(f.Rails, fmt.Sprintf("%s:%d@%s", rail.Device, rail.Port, rail.GID))
	}
}

// FallbackCounts returns the number of shards that RDMA did not carry, by reason. It returns nil if RDMA is off.
func (r *RDMA) FallbackCounts() map[string]uint64 {
	if r == nil {
		return nil
	}
	out := map[string]uint64{}
	for reason, c := range r.fallbacks {
		out[reason.String()] = c.Load()
	}
	return out
}
