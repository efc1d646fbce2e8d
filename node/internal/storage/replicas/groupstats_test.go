package replicas

import (
	"slices"
	"testing"

	"objstore/admin/metrics"
	"objstore/metadata/host"
)

func TestReplicasOfOneGroupShareOneSeries(t *testing.T) {
	got := groupStats([]host.GroupStatus{
		{Group: 0, Replica: 1, Applied: 4, Commit: 4, Stopped: "damaged", HashChecks: 1, MissedHashChecks: 5},
		{Group: 7, Replica: 1, Leader: 3, Applied: 2, Commit: 3},
		{Group: 0, Replica: 2, Leader: 2, Applied: 8, Commit: 9, HashChecks: 2, MissedHashChecks: 1},
		{Group: 7, Replica: 2, Stopped: "removed", Cause: host.StopRemoved},
	})
	want := []metrics.GroupStats{
		{Group: 0, Leader: true, Known: true, Applied: 8, Commit: 9, Stopped: true, HashChecks: 3, MissedHashChecks: 1},
		{Group: 7, Known: true, Applied: 2, Commit: 3},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
