package admin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const rolledBackLog = "panic: tocommit(68) is out of range [lastIndex(67)]. Was the raft log corrupted, truncated, or lost?"

// healthyInfo has one drive per node and one metadata group on the first three nodes.
func healthyInfo(nodes uint32, profile string) Info {
	i := Info{Formed: true, Expect: int(nodes), Profile: profile, Repair: RepairInfo{Known: true}, Groups: []GroupInfo{{Leader: 1}},
		Survives: []string{"Overall, from a healthy state: any node may fail."}}
	for id := uint32(1); id <= nodes; id++ {
		i.Nodes = append(i.Nodes, NodeInfo{ID: id, Name: fmt.Sprint("n", id), State: StateAlive})
		i.Drives = append(i.Drives, DriveInfo{ID: id, Node: id, State: driveActive, Path: fmt.Sprint("/mnt/d", id)})
		if id <= 3 {
			i.Groups[0].Members = append(i.Groups[0].Members, MemberInfo{Node: id, Drive: id})
		}
	}
	return i
}

func killNodes(i *Info, ids ...int) {
	for _, id := range ids {
		i.Nodes[id-1].State, i.Drives[id-1].State = StateDead, StateUnknown
	}
}

func TestTheFirstReleaseGetsACoarseVerdict(t *testing.T) {
	for want, change := range map[string]func(*Info){
		"HEALTHY: 4 nodes and 4 drives are up; no repairs are pending\nNext: No action needed.": func(*Info) {},
		"HEALTHY: 4 nodes and 4 drives are up; no repairs are pending\nNext: Read":              func(i *Info) { i.Warnings = []string{"node 2 stopped its replica of group 0: destroyed"} },
		"FORMING: 4 of 6 nodes joined":                       func(i *Info) { i.Formed, i.Expect = false, 6 },
		"UNKNOWN: reports that are missing: 1\n":             func(i *Info) { i.Repair.Known = false },
		"UNKNOWN: reports that are missing":                  func(i *Info) { *i = Info{} },
		"UNKNOWN: metadata groups without a known leader: 1": func(i *Info) { i.Groups[0].Leader = 0 },
		"DEGRADED: nodes that do not answer: 1;":             func(i *Info) { killNodes(i, 3) },
		"DEGRADED: drives that do not work fully: 2":         func(i *Info) { i.Drives[0].State, i.Drives[1].Refilling = "fenced", true },
		"DEGRADED: stopped metadata replicas: 1":             func(i *Info) { i.Warnings = []string{"node 2 stopped its replica of group 0: " + rolledBackLog} },
		"DEGRADED: metadata groups that lack voters: 1":      func(i *Info) { i.Groups[0].Members[2].Learner = true },
		"DEGRADED: nodes with an RDMA rail down: 1":          func(i *Info) { i.RDMA = []RDMAInfo{{Node: 1, Rails: []RDMARail{{Rail: "mlx5_0:1"}}}} },
		"DEGRADED: shards that await repair: 7":              func(i *Info) { i.Repair.Pending = 7 },
		"CRITICAL: nodes that do not answer: 2;": func(i *Info) {
			killNodes(i, 2, 3)
			i.Groups[0].Leader = 0
		},
		"CRITICAL: shards that cannot be rebuilt: 1": func(i *Info) { i.Repair.Lost = 1 },
	} {
		info := healthyInfo(4, "2+2")
		change(&info)
		got := printed(t, info.WriteTable)
		if !strings.HasPrefix(got, want) || strings.Contains(got, "any node may fail") != strings.HasPrefix(want, "HEALTHY") {
			t.Errorf("want %q, and the tolerance only if healthy; got\n%s", want, got)
		}
	}
}

func FuzzAssessNeverCallsADeadNodeHealthy(f *testing.F) {
	f.Add("2+2", "node 2 stopped its replica of group 0: "+rolledBackLog, "fenced")
	f.Fuzz(func(t *testing.T, profile, warning, state string) {
		info := healthyInfo(4, profile)
		info.Warnings, info.Drives[0].State = []string{warning}, state
		killNodes(&info, 3)
		if h := info.Assess(); (h.Status != HealthDegraded && h.Status != HealthCritical) || h.NextAction == "" {
			t.Errorf("%+v", h)
		}
	})
}

func TestWarningsAndAdviceComeFromTheFindings(t *testing.T) {
	info := Info{Health: Health{Status: HealthDegraded, Findings: &[]Finding{
		{Kind: KindNodeDown, Steps: []Step{{Text: "Start it."}, {Text: "It is rebuilt", Command: "watch", Rebuild: true}}},
		{Kind: KindReplicaStopped, Causes: []string{"bad hash"}},
		{Kind: KindNearlyFull, Status: HealthHealthy, Text: "nearly full"},
		{Kind: KindLayout, Status: HealthHealthy, Text: "paused", Steps: []Step{{Text: "Run", Command: "resume"}}},
	}}}
	old := Info{Warnings: []string{"node 1 stopped its replica of group 2: x", "drive 1 is nearly full, with", "drains and balancing are paused: x"}}
	for i, want := range map[*Info]string{
		&info: "[bad hash] [nearly full] [paused. Run: resume] It is rebuilt: watch\n",
		&old:  fmt.Sprintf("[%s] [%s] [%s] \n", old.Warnings[0], old.Warnings[1], old.Warnings[2]),
	} {
		if got := fmt.Sprintln(i.ReplicaWarnings(), i.SpaceWarnings(), i.LayoutWarnings(), i.RebuildAdvice()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if info.Assess() != info.Health {
		t.Errorf("Assess changed the node's verdict: %+v", info.Assess())
	}
}

func TestOnlyRequestsThatKeepFailingAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, err := NewMetrics(prometheus.NewRegistry(), false)
		if err != nil {
			t.Fatal(err)
		}
		for i, step := range []struct {
			after      time.Duration
			code, want int
		}{
			{0, 503, 0}, {0, 503, 0}, {0, 503, 0}, // at once
			{time.Minute, 503, 0}, {10 * time.Second, 507, 0}, {0, 501, 0}, {0, 404, 0}, {10 * time.Second, 500, 3},
			{time.Second, 200, 3}, {failureAge, 200, 0},
		} {
			<-time.After(step.after)
			m.S3("GetObject", step.code, 0, 0, 0)
			if m.S3Failing() != step.want {
				t.Errorf("step %d: %d, want %d", i, m.S3Failing(), step.want)
			}
		}
	})
}
