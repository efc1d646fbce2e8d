package table

import (
	"strings"
	"testing"

	"objstore/admin"
)

func TestRDMATablesNameTheNodes(t *testing.T) {
	port := admin.S3RDMAPort{Name: "mlx5_0:1", Up: true, Paths: &admin.S3RDMAPaths{Silent: true},
		Link: &admin.S3RDMALink{SelfTests: []admin.S3RDMASelfTest{{Result: "passed"}}, Sources: []admin.S3RDMASource{{Address: "10.0.0.1"}}}}
	info := admin.Info{Nodes: []admin.NodeInfo{{ID: 2, Name: "n3"}, {ID: 4, Name: "n2"}},
		Warnings: []string{"node 2 stopped its replica"},
		S3RDMA: []admin.S3RDMAInfo{{Node: 2, Ports: []admin.S3RDMAPort{port}, Direct: &admin.S3RDMADirect{PlacedBytes: 1}},
			{Node: 4, State: admin.S3RDMADeclining, Reason: "no adapter"}},
		RDMA: []admin.RDMAInfo{{Node: 2, Rails: []admin.RDMARail{{Rail: "rail"}}, Peers: []admin.RDMAPeer{{Node: 4, Rail: "rail", Why: "no path to node 4"}},
			Skipped: []admin.RDMASkippedPort{{Port: "other"}}, Fallbacks: map[string]uint64{"stalled": 1}, Check: &admin.KeptCheck{}, Fabric: []string{"doubt"}}}}
	got := printed(t, VerboseInfo, &info)
	for _, want := range []string{"\nsilent n3 mlx5_0:1", "\ndeclining n2 -", "declining on node n2:", "of node n3 reaches no client", "\npassed n3 ",
		"\n10.0.0.1 n3 ", "\n100.0 % n3 ", "\nn3 rail ", "\nn3 n2 rail ", "no path to node 4 (n2)", "\nnode n3: port other", "\nnode n3, shards that",
		"\nnode n3: pfc-check", "warning: node n3: doubt", "warning: node 2 (n3) stopped"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
