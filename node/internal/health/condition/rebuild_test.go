package condition_test

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/blob/rebuildtime"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

func TestStatusGivesTheTimeUntilFullRedundancy(t *testing.T) {
	for name, tc := range map[string]struct {
		rows                 int64
		rowRate, moveRate    float64
		refilling, uncounted bool
		want                 string
	}{
		"a rebuild":                {moveRate: 10, want: "full in about 1m0s"},
		"slots of the mean size":   {moveRate: 10, uncounted: true, want: "full in about 2m0s"},
		"rows that take longer":    {moveRate: 10, rows: 90, rowRate: 0.5, want: "full in about 3m0s"},
		"rows that do not advance": {moveRate: 10, rows: 90, want: "full in 1m0s at the earliest"},
		"an unfinished inventory":  {moveRate: 10, refilling: true, want: "full in 1m0s at the earliest"},
		"nothing advances":         {rows: 90},
	} {
		v := moving()
		v.Drives[4].Out = true
		v.Groups[0] = &cluster.Group{Replicas: v.Groups[1].Replicas}
		in := condition.Input{View: v, Reports: map[ident.Node]condition.Report{}, Queues: map[ident.Group]condition.Queue{}}
		for id := range v.Groups {
			in.Queues[id] = condition.Queue{}
		}
		in.Queues[1] = condition.Queue{Pending: tc.rows}
		for _, node := range []ident.Node{1, 2, 3, 5} {
			drive := admin.DriveInfo{ID: uint32(node), Incarnation: 1, State: "active", ShardBytes: 1300, Refilling: tc.refilling && node == 2}
			in.Reports[node] = condition.Report{Drives: []admin.DriveInfo{drive}}
		}
		leader := in.Reports[1]
		leader.Rebuilds = rebuildtime.Report{RowsPerSecond: tc.rowRate,
			Targets: map[ident.Node]rebuildtime.Target{5: {DoneBytes: 100, LeftBytes: 600, BytesPerSecond: tc.moveRate}}}
		if !tc.uncounted {
			leader.Rebuilds.Counted = len(v.Groups) - 1
		}
		in.Reports[1] = leader
		info := condition.New(in).Info()
		var out strings.Builder
		if err := table.Info(&out, &info); err != nil {
			t.Fatal(err)
		}
		if (info.FullRedundancy == nil) != (tc.want == "") || !strings.Contains(out.String(), tc.want) {
			t.Errorf("%s: got %+v, want %q", name, info.FullRedundancy, tc.want)
		}
	}
}
