package metrics

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
)

// complete gives s an empty source for each one that it lacks.
func complete(s Sources) Sources {
	orEmpty(&s.Drives)
	orEmpty(&s.Groups)
	orEmpty(&s.Hosts)
	orEmpty(&s.Cluster)
	orEmpty(&s.Repair)
	orEmpty(&s.Memory)
	orEmpty(&s.S3RDMA)
	orEmpty(&s.Fabric)
	orEmpty(&s.Health)
	orEmpty(&s.BucketTraffic)
	orEmpty(&s.Certificates)
	if s.RDMA == nil {
		s.RDMA = func() (admin.RDMAInfo, bool) { return admin.RDMAInfo{}, false }
	}
	return s
}

func orEmpty[T any](source *func() T) {
	if *source == nil {
		*source = func() (empty T) { return empty }
	}
}

func TestEverySourceBecomesMetrics(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	if _, err := New(reg, false); err != nil {
		t.Fatal(err)
	}
	err := complete(Sources{Node: "n1", Version: "v",
		Drives: func() []DriveStats {
			return []DriveStats{{Drive: 1, Path: "/d1", FreeBytes: 5}, {Drive: 2, Path: "/d2", Fenced: true}}
		},
		Groups:  func() []GroupStats { return []GroupStats{{Group: 0, Leader: true}, {Group: 3}} },
		Hosts:   func() []HostStats { return []HostStats{{Drive: 1, Proposals: 9}} },
		Cluster: func() ClusterStats { return ClusterStats{Nodes: 4} },
		Repair:  func() RepairStats { return RepairStats{Pending: 2, Rebuilt: 3} },
		Memory:  func() []PoolStats { return []PoolStats{{Pool: "put", BudgetBytes: 1}} },
	}).Register(reg)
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
