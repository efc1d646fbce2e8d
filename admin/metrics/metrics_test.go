package metrics

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestEverySourceBecomesMetrics(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	if _, err := New(reg, false); err != nil {
		t.Fatal(err)
	}
	err := Sources{Node: "n1", Version: "v",
		Drives: func() []DriveStats {
			return []DriveStats{{Drive: 1, Path: "/d1", FreeBytes: 5}, {Drive: 2, Path: "/d2", Fenced: true}}
		},
		Groups:  func() []GroupStats { return []GroupStats{{Group: 0, Leader: true}, {Group: 3}} },
		Hosts:   func() []HostStats { return []HostStats{{Drive: 1, Proposals: 9}} },
		Cluster: func() ClusterStats { return ClusterStats{Nodes: 4} },
		Repair:  func() RepairStats { return RepairStats{Pending: 2, Rebuilt: 3} },
		Memory:  func() []PoolStats { return []PoolStats{{Pool: "put", BudgetBytes: 1}} },
	}.Register(reg)
	if err != nil {
		t.Fatal(err)
	}
	fams, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, f := range fams {
		got[f.GetName()] = fmt.Sprint(f.GetMetric())
		if !strings.HasPrefix(f.GetName(), "objstore_") || f.GetHelp() == "" {
			t.Errorf("metric %s: %q", f.GetName(), f.GetHelp())
		}
	}
	for _, name := range []string{"s3_requests_in_flight", "shard_bytes_total", "drive_fenced", "drive_free_bytes", "meta_leader", "meta_proposals_total",
		"cluster_nodes", "repair_pending", "repair_done_total", "repair_unknown_shards_total", "repair_verify_pass_seconds",
		"repair_verify_oldest_seconds", "shard_buffer_budget_bytes", "cluster_info"} {
		if got["objstore_"+name] == "" {
			t.Errorf("no objstore_%s", name)
		}
	}
}
