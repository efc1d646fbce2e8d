package condition_test

import (
	"fmt"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/viewtest"
)

// settled returns k+m nodes without a fault. Nodes 1 to 3 vote in the only group, and node 1 leads it.
func settled(k, m uint8) condition.Input {
	in := condition.Input{View: viewtest.New(k, m), Reports: map[ident.Node]condition.Report{}, Queues: map[ident.Group]condition.Queue{1: {}}}
	for id := range in.View.Nodes {
		in.Reports[id] = condition.Report{Drives: []admin.DriveInfo{{ID: uint32(id), Incarnation: 1, State: "active"}}}
	}
	group := admin.GroupInfo{ID: 1, Leader: 1, Applied: 5000}
	for id := uint32(1); id <= 3; id++ {
		group.Members = append(group.Members, admin.MemberInfo{Node: id, Drive: id, Match: 5000})
	}
	in.Reports[1] = condition.Report{Drives: in.Reports[1].Drives, Groups: []admin.GroupInfo{group}}
	return in
}

func TestWhenANodeMayStop(t *testing.T) {
	type input = condition.Input
	cut := func(from, to ident.Node) func(*input) {
		return func(in *input) {
			report := in.Reports[from]
			report.Broken = []condition.Link{{Peer: to, Port: condition.PortInternode}}
			in.Reports[from] = report
		}
	}
	badFile := func(id ident.Node) func(*input) {
		return func(in *input) {
			report := in.Reports[id]
			report.BadFiles = map[string]string{condition.NodeKeyFile: "it lacks the key"}
			in.Reports[id] = report
		}
	}
	behind := func(match uint64) func(*input) {
		return func(in *input) { in.Reports[1].Groups[0].Members[2].Match = match }
	}
	// An object lacks the shards in the mask, and the drive of node 2 is in the state.
	repairing := func(state string, missing uint32, spare uint8, more bool) func(*input) {
		return func(in *input) {
			in.Reports[2].Drives[0].State = state
			row := metadata.RepairRow{Priority: spare, Blob: metadata.Blob{Missing: missing}}
			in.Queues[1] = condition.Queue{Pending: 1, Head: []metadata.RepairRow{row}, More: more}
		}
	}
	for name, tc := range map[string]struct {
		edit func(*input)
		want string // about node 2 of 2+2
	}{
		"no fault":                       {func(*input) {}, ""},
		"it is down already":             {func(in *input) { delete(in.Reports, 2) }, ""},
		"another voter is down":          {func(in *input) { delete(in.Reports, 3) }, "no quorum"},
		"another node is down":           {func(in *input) { delete(in.Reports, 4) }, "too few drives accept shards"},
		"another drive is unverified":    {func(in *input) { in.Reports[4].Drives[0].Unverified = true }, "still starting"},
		"its own drive is unverified":    {func(in *input) { in.Reports[2].Drives[0].Unverified = true }, ""},
		"a peer does not reach another":  {cut(1, 4), "not all nodes reach it"},
		"it does not reach another":      {cut(2, 4), ""},
		"a peer does not reach it":       {cut(1, 2), ""},
		"a voter is far behind":          {behind(100), "catching up"},
		"a voter is a few batches away":  {behind(4900), ""},
		"it could not start again":       {badFile(2), "next start fail"},
		"another could not start again":  {badFile(4), ""},
		"no leader":                      {func(in *input) { in.Reports[1].Groups[0].Leader = 0 }, "no leader"},
		"a queue is unknown":             {func(in *input) { delete(in.Queues, 1) }, "did not report"},
		"a repair is pending":            {repairing("active", 0b1000, 1, false), "repair is pending for 1 shard"},
		"its drive is merely full":       {repairing("full", 0b1000, 1, false), "repair is pending"},
		"another drive is refilling":     {func(in *input) { in.Reports[4].Drives[0].Refilling = true }, "rebuild is unfinished"},
		"repairs wait for its own drive": {repairing("fenced", 0b0010, 1, true), ""},
		"an object needs its bad drive":  {repairing("fenced", 0b1100, 0, false), "may be unreadable"},
		"unseen objects may need it":     {repairing("fenced", 0b0110, 0, true), "may be unreadable"},
		"the cluster is forming":         {func(in *input) { in.View.Formed, in.View.Expect = false, 5 }, ""},
		"the map is not loaded":          {func(in *input) { in.View = cluster.NewState().View() }, "has not loaded"},
	} {
		in := settled(2, 2)
		tc.edit(&in)
		if err := condition.New(in).MayStop(2); (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: got %v, want %q", name, err, tc.want)
		}
	}
}

func TestAFewLateShardsHoldNoNodeWhileTheirObjectsKeepASpare(t *testing.T) {
	for _, tc := range []struct {
		pending int64
		spare   uint8
		mayStop bool
	}{{1, 3, true}, {1, 2, true}, {1, 1, false}, {500, 3, false}} {
		in := settled(8, 4)
		in.Queues[1] = condition.Queue{Pending: tc.pending, Head: []metadata.RepairRow{{Priority: tc.spare}}, More: tc.pending > 1}
		if err := condition.New(in).MayStop(12); (err == nil) != tc.mayStop {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestNodesMayStopTogetherOnlyWhileWritesHaveAQuorum(t *testing.T) {
	c := condition.New(settled(8, 4))
	var nodes []ident.Node
	for id := ident.Node(12); id > 6; id-- {
		nodes = append(nodes, id)
		if err := c.MayStop(nodes...); (err == nil) != (12-len(nodes) >= viewtest.New(8, 4).Profile.WriteQuorum()) {
			t.Errorf("%d nodes: %v", len(nodes), err)
		}
	}
}
