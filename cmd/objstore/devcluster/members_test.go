package devcluster

import (
	"testing"

	"objstore/metadata/host"
)

func TestADevClusterMayBeAsLargeAsAnyOther(t *testing.T) {
	if maxMembers != host.MaxMembers {
		t.Errorf("the limit is %d nodes, but a cluster's is %d", maxMembers, host.MaxMembers)
	}
}
