package admin

import (
	"context"
	"reflect"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// namingNode knows that node 2 is n3, and fails every drive request but status.
type namingNode struct{ fakeNode }

func (*namingNode) NodeNames() ident.NodeNames { return ident.NodeNames{2: "n3"} }

func (*namingNode) Drive(_ context.Context, req DriveRequest) (DriveTask, error) {
	if req.Op != DriveStatus {
		return DriveTask{}, oerr.Errorf("wire.call", oerr.Unavailable, "node 2: connection refused")
	}
	return DriveTask{Drive: req.Drive, Node: 2}, nil
}

func TestTheAPIAddsNamesToAnswersAndErrors(t *testing.T) {
	_, c := serve(t, &namingNode{})
	if task, err := c.Drive(t.Context(), DriveRequest{Op: DriveStatus, Drive: 1}); err != nil || task.Node != 2 || task.NodeName != "n3" {
		t.Errorf("%+v, %v", task, err)
	}
	_, err := c.Drive(t.Context(), DriveRequest{Op: DriveCheck, Drive: 1})
	if !oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), "node 2 (n3): connection refused") {
		t.Errorf("the error is %v", err)
	}
}

func TestDiagnosticsInAnswersGetNamesAndTheOriginalsStay(t *testing.T) {
	answers := func(text string) []any {
		groups, reencoding := []UnansweredGroup{{Error: text}}, &Reencoding{Holds: []string{text}}
		return []any{Rebalance{Summary: text, NextAction: text, Holds: []string{text}, Reencoding: reencoding}, Profiles{Reencoding: reencoding},
			KMSStatus{Problems: []string{text}}, LostReport{Unanswered: groups}, BucketList{Unanswered: groups}, BacklogList{Unanswered: groups},
			DriveTask{Error: text}}
	}
	const bare, named = "node 2 is down", "node 2 (n3) is down"
	names, given := ident.NodeNames{2: "n3"}, answers(bare)
	for i, want := range answers(named) {
		if got := nameNodesInAnswer(names, given[i]); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if !reflect.DeepEqual(given, answers(bare)) {
		t.Errorf("the originals have changed: %+v", given)
	}
	summary := nameNodesInSummary(names, RecoverySummary{KeyProblems: []string{bare}, Unchecked: []Unchecked{{Error: bare}}})
	if summary.KeyProblems[0] != named || summary.Unchecked[0].Error != named {
		t.Errorf("%+v", summary)
	}
}

func TestRDMATablesNameTheNodes(t *testing.T) {
	port := S3RDMAPort{Name: "mlx5_0:1", Up: true, Paths: &S3RDMAPaths{Silent: true},
		Link: &S3RDMALink{SelfTests: []S3RDMASelfTest{{Result: "passed"}}, Sources: []S3RDMASource{{Address: "10.0.0.1"}}}}
	info := Info{Nodes: []NodeInfo{{ID: 2, Name: "n3"}, {ID: 4, Name: "n2"}},
		Warnings: []string{"node 2 stopped its replica"}, // as release 0.5 words it
		S3RDMA: []S3RDMAInfo{{Node: 2, Ports: []S3RDMAPort{port}, Direct: &S3RDMADirect{PlacedBytes: 1}},
			{Node: 4, State: S3RDMADeclining, Reason: "no adapter"}},
		RDMA: []RDMAInfo{{Node: 2, Rails: []RDMARail{{Rail: "rail"}}, Peers: []RDMAPeer{{Node: 4, Rail: "rail", Why: "no path to node 4"}},
			Skipped: []RDMASkippedPort{{Port: "other"}}, Fallbacks: map[string]uint64{"stalled": 1}, Check: &KeptCheck{}, Fabric: []string{"doubt"}}}}
	got := printed(t, info.WriteVerbose)
	for _, want := range []string{"\nsilent n3 mlx5_0:1", "\ndeclining n2 -", "declining on node n2:", "of node n3 reaches no client", "\npassed n3 ",
		"\n10.0.0.1 n3 ", "\n100.0 % n3 ", "\nn3 rail ", "\nn3 n2 rail ", "no path to node 4 (n2)", "\nnode n3: port other", "\nnode n3, shards that",
		"\nnode n3: pfc-check", "warning: node n3: doubt", "warning: node 2 (n3) stopped"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
