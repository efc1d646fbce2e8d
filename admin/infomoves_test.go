package admin

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestInfoDescribesRebuildsDrainsAndMaintenance(t *testing.T) {
	out := func(i *Info) { killNodes(i, 5); i.Drives[4].Out = true }
	rebuilt := func(i *Info) { out(i); i.Drives[4].Unplaced = true }
	for name, tc := range map[string]struct {
		change func(*Info)
		want   []string // the first is the start of the output
	}{
		"waiting": {func(i *Info) { killNodes(i, 5); i.Drives[4].RebuildAt = i.Time.Add(90 * time.Second) },
			[]string{"DEGRADED: node n5 is down\n", "The automatic rebuild starts in 1m30s."}},
		"held": {func(i *Info) { out(i); i.Holds = []MoveHold{{Rebuild: true, Drives: []uint32{5}, Message: "no room"}} },
			[]string{"DEGRADED: node n5 is down\n", "network. No room."}},
		"rebuilding": {func(i *Info) {
			out(i)
			i.Moves = UnfinishedMoves{ByReason: map[string]int{"rebuild": 3}, Rebuilding: 3}
		},
			[]string{"DEGRADED: node n5 is down; the rebuild of 3 placement group slots is unfinished\n", "rebuild is running", "3 rebuild unfinished", "unknown, out"}},
		"rebuilding from a drive that is back": {func(i *Info) { i.Moves.Rebuilding = 1 }, []string{"DEGRADED: the rebuild of 1 "}},
		"rebuilt": {rebuilt, []string{"HEALTHY: 4 nodes and 4 drives are up; no repairs are pending; all data is fully redundant; node n5 is down but no longer needed\n",
			"objstore admin node remove n5\n"}},
		"rebuilt, but still a voter": {func(i *Info) { rebuilt(i); i.Groups[0].Members[2] = MemberInfo{Node: 5, Drive: 5} },
			[]string{"DEGRADED: node n5 is down\n", "shards of node n5 are rebuilt", "node drain n5"}},
		"rebuilt, and another is down": {func(i *Info) { rebuilt(i); killNodes(i, 4) },
			[]string{"DEGRADED: node n4 is down; node n5 is down but no longer needed\nNext: Start node n4,"}},
		"empty, but still awaited": {func(i *Info) { killNodes(i, 5); i.Drives[4].Unplaced = true }, []string{"DEGRADED: node n5 is down\n"}},
		"a fenced drive is rebuilt": {func(i *Info) { d := &i.Drives[4]; d.State, d.Out, d.Unplaced = driveFenced, true, true },
			[]string{"HEALTHY: 5 nodes and 4 drives are up", "objstore admin drive remove 5"}},
		"a fenced drive is being rebuilt": {func(i *Info) { i.Drives[4].State, i.Drives[4].Out = driveFenced, true },
			[]string{"DEGRADED: drive 5 is fenced\n", "rebuild is running"}},
		"removed": {func(i *Info) { i.Nodes, i.Drives[4].State, i.Drives[4].Unplaced = i.Nodes[:4], driveRemoved, true },
			[]string{"HEALTHY: 4 nodes and 4 drives are up; no repairs are pending\nNext: No action"}},
		"draining": {func(i *Info) { i.Drives[4].Mode, i.Moves.ByReason = modeDrain, map[string]int{"drain": 2} },
			[]string{"HEALTHY: 5 nodes and 5 drives are up; no repairs are pending; data is moving in 2 ", "active, draining"}},
		"drained":                        {func(i *Info) { i.Drives[4].Mode, i.Drives[4].Unplaced = modeDrain, true }, []string{"HEALTHY", "active, drained", "drive remove 5"}},
		"standby":                        {func(i *Info) { i.Drives[4].Mode = modeStandby }, []string{"HEALTHY", "active, standby", "node activate n5"}},
		"joined at level 1":              {func(i *Info) { i.Format, i.Drives[4].Unplaced = 1, true }, []string{"HEALTHY", "upgrade finalize, then objstore admin node activate n5"}},
		"paused":                         {func(i *Info) { i.Moves.Paused = true }, []string{"HEALTHY", "rebalance resume"}},
		"maintenance":                    {func(i *Info) { i.Nodes[1].Maintenance, i.Nodes[1].Rack = true, "r7" }, []string{"HEALTHY", "alive, maintenance", "maintenance n2 off", "RACK", "r7"}},
		"an older profile is unreadable": {func(i *Info) { killNodes(i, 5); i.Redundancy = &Redundancy{UnreadablePGs: 1} }, []string{"CRITICAL"}},
		"the drives that are down share no placement group": {func(i *Info) { killNodes(i, 4, 5); i.Redundancy = &Redundancy{} }, []string{"DEGRADED"}},
	} {
		info := healthyInfo(5, "2+2")
		info.Format, info.Time = 2, time.Unix(1e9, 0)
		tc.change(&info)
		info.Warnings = info.LayoutWarnings()
		var text strings.Builder
		if err := info.WriteTable(&text); err != nil {
			t.Fatal(err)
		}
		for n, want := range tc.want {
			if at := strings.Index(text.String(), want); at < 0 || n == 0 && at > 0 {
				t.Errorf("%s: no %q in\n%s", name, want, &text)
			}
		}
	}
}

func TestTheAlertsOnMovesUseExportedGauges(t *testing.T) {
	stats := &HealthStats{OutDrives: 2, Moves: UnfinishedMoves{ByReason: map[string]int{"drain": 7}, Paused: true},
		Holds: []MoveHold{{Kind: "space", Rebuild: true}, {Kind: "failure_domains"}}}
	reg := prometheus.NewRegistry()
	if err := (Sources{Health: func() *HealthStats { return stats }}).Register(reg); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sums := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			sums[f.GetName()] += m.GetGauge().GetValue()
		}
	}
	rules, err := os.ReadFile("../deploy/prometheus/objstore.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{"drives_out": 2, "moves_unfinished": 7, "moves_paused": 1, "rebuild_held": 1} {
		name = "objstore_cluster_" + name
		if alerted := regexp.MustCompile(`expr: .*\b` + name + `\b`).Match(rules); sums[name] != want || !alerted {
			t.Errorf("%s is %g, want %g; it has an alert: %t", name, sums[name], want, alerted)
		}
	}
}
