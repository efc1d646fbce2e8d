package node

import (
	"cmp"
	"slices"

	"objstore/admin"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/rdma"
)

// rdmaInfo describes this node's RDMA for the admin API and the metrics; false when it is off.
func (n *node) rdmaInfo() (admin.RDMAInfo, bool) {
	r, s := n.rdma, n.cfg.Settings
	if r == nil {
		return admin.RDMAInfo{}, false
	}
	info := admin.RDMAInfo{Node: uint32(n.self), On: true, MinSize: s.RDMAMinSize, Fallback: s.RDMAFallback, Plaintext: s.ShardTLS,
		PoolBytes: int64(r.mem.Len()), Pages: r.pages, Fallbacks: map[string]uint64{}, Fabric: n.fabricDoubts(), Check: n.keptCheck()}
	for reason, c := range r.fallbacks {
		if v := c.Load(); v > 0 {
			info.Fallbacks[reason.String()] = v
		}
	}
	for _, rail := range r.fabric.Rails() {
		info.Rails = append(info.Rails, railInfo(rail, r.fabric.RefusedHellos()))
	}
	for _, port := range r.fabric.Skipped() {
		info.Skipped = append(info.Skipped, admin.RDMASkippedPort{Port: port.Port.String(), Why: oerr.Message(port.Why)})
	}
	paths := r.fabric.Paths()
	slices.SortFunc(paths, func(a, b rdma.PathStats) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Rail, b.Rail)) })
	for _, p := range paths {
		transport := "tcp"
		if p.State == "ready" {
			transport = "rdma"
		}
		info.Peers = append(info.Peers, admin.RDMAPeer{Node: uint32(p.Node), Rail: p.Rail, Transport: transport, State: p.State,
			Generation: p.Generation, MTU: p.MTU, Failures: p.Failures, Why: oerr.StripOps(p.Why)})
	}
	return info, true
}

func railInfo(r rdma.RailStats, refused uint64) admin.RDMARail {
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
