package table

import (
	"bytes"
	"strings"
	"testing"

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

func TestTheTableShowsRailsPathsAndFallbacksWhereRDMAIsOn(t *testing.T) {
	var b bytes.Buffer
	i := admin.Info{RDMA: []admin.RDMAInfo{someRDMA()}}
	if err := Info(&b, &i); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"rxe0:1 (soft)", "::ffff:10.0.0.1", "1.0 MiB of 16.0 MiB", "circuit_open", "no answer", "stalled 2", "unencrypted",
		"5   0x8012", "port rxe1:1 carries no shards: no link"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, b.String())
		}
	}
	b.Reset()
	if err := Info(&b, &admin.Info{}); err != nil || strings.Contains(b.String(), "RDMA") {
		t.Errorf("without RDMA the table says %s (%v)", b.String(), err)
	}
}
