package devcluster

import (
	"os"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/metadata/host"
)

func TestADevClusterMayBeAsLargeAsAnyOther(t *testing.T) {
	if maxMembers != host.MaxMembers {
		t.Errorf("the limit is %d nodes, but a cluster's is %d", maxMembers, host.MaxMembers)
	}
}

func TestANodeIsAddedOnlyAfterFinalizing(t *testing.T) {
	dir, notFinalized := t.TempDir(), must.TempFile(t, "")
	up(t, config(t, dir, "FAKE_NOT_FINALIZED="+notFinalized))
	if _, err := AddNode(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "upgrade finalize") {
		t.Fatalf("before finalizing: %v", err)
	}
	must.Succeed(t, os.Remove(notFinalized))
	if node, err := AddNode(t.Context(), dir); err != nil || node.Name != "n4" {
		t.Errorf("after finalizing: %+v, %v", node, err)
	}
}
