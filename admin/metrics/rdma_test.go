package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
)

func someRDMA() admin.RDMAInfo {
	return admin.RDMAInfo{Node: 2, On: true, MinSize: 1 << 20, Fallback: "allow", Plaintext: true, PoolBytes: 64 << 20, Pages: "base pages",
		Rails: []admin.RDMARail{{Rail: "rxe0:1", Driver: "rdma_rxe", Soft: true, Up: true, State: "active", GID: "::ffff:10.0.0.1", MTU: 4096, QueuePairs: 12, Unclosed: 2,
			InflightBytes: 1 << 20, InflightMost: 3 << 20, InflightLimit: 16 << 20, Counters: map[string]uint64{"reads": 7},
			ServiceLevel: new(uint8(5)), PKey: 0x8012, Lost: map[string]uint64{"stalled": 1}, HW: map[string]uint64{"sent_pkts": 9}}},
		Peers:     []admin.RDMAPeer{{Node: 1, Rail: "rxe0:1", Transport: "rdma", State: "ready"}, {Node: 3, Rail: "rxe0:1", Transport: "tcp", State: "circuit_open", Failures: 4, Why: "no answer"}},
		Skipped:   []admin.RDMASkippedPort{{Port: "rxe1:1", Why: "no link"}},
		Fallbacks: map[string]uint64{"stalled": 2, "peer": 0}}
}

func TestRDMAIsExportedWithEachSeriesOnce(t *testing.T) {
	reg := prometheus.NewRegistry()
	if err := complete(Sources{RDMA: func() (admin.RDMAInfo, bool) { return someRDMA(), true }}).Register(reg); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			got[f.GetName()] += m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	for name, want := range map[string]float64{"objstore_rdma_queue_pairs": 12, "objstore_rdma_devices_unclosed": 2, "objstore_rdma_inflight_most_bytes": 3 << 20, "objstore_rdma_reads_total": 7,
		"objstore_rdma_connections_lost_total": 1, "objstore_rdma_hw_counter": 9, "objstore_rdma_paths": 2, "objstore_rdma_up": 1} {
		if got[name] != want {
			t.Errorf("%s is %v, expected %v", name, got[name], want)
		}
	}
}
