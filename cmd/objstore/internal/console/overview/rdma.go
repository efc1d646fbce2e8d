package overview

import (
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/cmd/objstore/internal/console/ui"
)

// rdmaTile says whether RDMA carries the data. Small shards go by TCP by design, so TCP bytes alone are no fault.
func rdmaTile(info *admin.Info, traffic *admin.Traffic) tile {
	t := tile{ID: "rdma", Title: "RDMA", Link: ui.URL("rdma")}
	up := map[uint32]bool{}
	for _, n := range info.Nodes {
		if n.State == admin.StateAlive {
			up[n.ID] = true
		}
	}
	on := len(info.RDMA) > 0 || slices.ContainsFunc(info.S3RDMA, func(n admin.S3RDMAInfo) bool { return n.State == admin.S3RDMAServing })
	shards, clients, missed := sumTransports(traffic)
	switch {
	case hasRDMAFault(info, up):
		t.Value, t.Tone, t.Detail = "Impaired", warning, "A port or a path does not work."
	case !on && len(up) < len(info.Nodes):
		t.Value, t.Tone, t.Detail = "Off", unknown, "No node that answered uses it."
	case !on:
		t.Value, t.Tone, t.Detail = "Off", unknown, "TCP carries all data."
	case traffic == nil:
		t.Value, t.Detail = "On", "What it carries is unknown."
	case missed > 0:
		t.Value, t.Tone, t.Detail = "Falling back", warning, ui.Plural(int64(missed), "recent transfer")+" could not use it."
	case shards.rdma+clients.rdma > 0:
		t.Value, t.Tone = "In use", good
		t.Detail = "It carries " + strings.Join(slices.Concat(shards.share("node traffic"), clients.share("client traffic")), " and ") + "."
	case shards.other+clients.other > 0:
		t.Value, t.Detail = "Not in use", "It is on, but TCP carries the current traffic."
	default:
		t.Value, t.Detail = "Idle", "It is on, and no data is moving."
	}
	return t
}

// hasRDMAFault ignores the paths to nodes that are not up.
func hasRDMAFault(info *admin.Info, up map[uint32]bool) bool {
	return slices.ContainsFunc(info.RDMA, func(n admin.RDMAInfo) bool {
		return slices.ContainsFunc(n.Rails, func(r admin.RDMARail) bool { return !r.Up }) ||
			slices.ContainsFunc(n.Peers, func(p admin.RDMAPeer) bool { return p.State == "circuit_open" && up[p.Node] })
	}) || slices.ContainsFunc(info.S3RDMA, func(n admin.S3RDMAInfo) bool {
		return slices.ContainsFunc(n.Ports, admin.S3RDMAPort.FailedSelfTest)
	})
}

// split is traffic by transport, in bytes per second.
type split struct{ rdma, other float64 }

func (s *split) add(rdma, other admin.Flow) {
	s.rdma += rdma.BytesPerSecond
	s.other += other.BytesPerSecond
}

func (s *split) share(of string) []string {
	if s.rdma == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%d%% of %s", int(100*(s.rdma/(s.rdma+s.other))), of)}
}

// sumTransports also counts the recent transfers that should have used RDMA, but did not. traffic may be nil.
func sumTransports(traffic *admin.Traffic) (shards, clients split, missed uint64) {
	if traffic == nil {
		return shards, clients, 0
	}
	for _, n := range traffic.Nodes {
		clients.add(n.ClientRDMA, n.ClientHTTP)
		for _, p := range n.Peers {
			shards.add(p.RDMA, p.TCP)
		}
		for _, c := range n.Fallbacks {
			if c.Reason != "ended" { // a request cancels its slowest shards once it has enough
				missed += c.Recent
			}
		}
		for _, c := range slices.Concat(n.Declines, n.Failures) {
			missed += c.Recent
		}
	}
	return shards, clients, missed
}
