package server

import (
	"context"
	"reflect"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// namingNode knows that node 2 is n3, and fails every drive request but status.
type namingNode struct{ fakeNode }

func (*namingNode) NodeNames() ident.NodeNames { return ident.NodeNames{2: "n3"} }

func (*namingNode) Drive(_ context.Context, req admin.DriveRequest) (admin.DriveTask, error) {
	if req.Op != admin.DriveStatus {
		return admin.DriveTask{}, oerr.Errorf("wire.call", oerr.Unavailable, "node 2: connection refused")
	}
	return admin.DriveTask{Drive: req.Drive, Node: 2}, nil
}

func TestTheAPIAddsNamesToAnswersAndErrors(t *testing.T) {
	_, c := serve(t, &namingNode{})
	if task, err := c.Drive(t.Context(), admin.DriveRequest{Op: admin.DriveStatus, Drive: 1}); err != nil || task.Node != 2 || task.NodeName != "n3" {
		t.Errorf("%+v, %v", task, err)
	}
	_, err := c.Drive(t.Context(), admin.DriveRequest{Op: admin.DriveCheck, Drive: 1})
	if !oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), "node 2 (n3): connection refused") {
		t.Errorf("the error is %v", err)
	}
}

func TestDiagnosticsInAnswersGetNamesAndTheOriginalsStay(t *testing.T) {
	answers := func(text string) []any {
		groups, reencoding := []admin.UnansweredGroup{{Error: text}}, &admin.Reencoding{Holds: []string{text}}
		return []any{admin.Rebalance{Summary: text, NextAction: text, Holds: []string{text}, Reencoding: reencoding}, admin.Profiles{Reencoding: reencoding},
			admin.KMSStatus{Problems: []string{text}}, admin.LostReport{Unanswered: groups}, admin.BucketList{Unanswered: groups}, admin.BacklogList{Unanswered: groups},
			admin.DriveTask{Error: text}}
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
	summary := nameNodesInSummary(names, admin.RecoverySummary{KeyProblems: []string{bare}, Unchecked: []admin.Unchecked{{Error: bare}}})
	if summary.KeyProblems[0] != named || summary.Unchecked[0].Error != named {
		t.Errorf("%+v", summary)
	}
}
