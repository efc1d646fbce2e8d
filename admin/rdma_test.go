package admin

import (
	"bytes"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func someRDMA() RDMAInfo {
	return RDMAInfo{Node: 2, On: true, MinSize: 1 << 20, Fallback: "allow", Plaintext: true, PoolBytes: 64 << 20, Pages: "base pages",
		Rails: []RDMARail{{Rail: "rxe0:1", Driver: "rdma_rxe", Soft: true, Up: true, State: "active", GID: "::ffff:10.0.0.1", MTU: 4096, QueuePairs: 12, Unclosed: 2,
			InflightBytes: 1 << 20, InflightMost: 3 << 20, InflightLimit: 16 << 20, Counters: map[string]uint64{"reads": 7},
			ServiceLevel: new(uint8(5)), PKey: 0x8012, Lost: map[string]uint64{"stalled": 1}, HW: map[string]uint64{"sent_pkts": 9}}},
		Peers:     []RDMAPeer{{Node: 1, Rail: "rxe0:1", Transport: "rdma", State: "ready"}, {Node: 3, Rail: "rxe0:1", Transport: "tcp", State: "circuit_open", Failures: 4, Why: "no answer"}},
		Skipped:   []RDMASkippedPort{{Port: "rxe1:1", Why: "no link"}},
		Fallbacks: map[string]uint64{"stalled": 2, "peer": 0}}
}

func TestTheTableShowsRailsPathsAndFallbacksWhereRDMAIsOn(t *testing.T) {
	var b bytes.Buffer
	i := Info{RDMA: []RDMAInfo{someRDMA()}}
	if err := i.WriteTable(&b); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"rxe0:1 (soft)", "::ffff:10.0.0.1", "1.0 MiB of 16.0 MiB", "circuit_open", "no answer", "stalled 2", "unencrypted",
		"5   0x8012", "port rxe1:1 carries no shards: no link"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, b.String())
		}
	}
	b.Reset()
	if err := (&Info{}).WriteTable(&b); err != nil || strings.Contains(b.String(), "RDMA") {
		t.Errorf("without RDMA the table says %s (%v)", b.String(), err)
	}
}

func TestRDMAIsExportedWithEachSeriesOnce(t *testing.T) {
	reg := prometheus.NewRegistry()
	if err := (Sources{RDMA: func() (RDMAInfo, bool) { return someRDMA(), true }}).Register(reg); err != nil {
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
