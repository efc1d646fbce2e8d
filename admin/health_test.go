package admin

import (
	"fmt"
	"testing"
)

const rolledBackLog = "panic: tocommit(68) is out of range [lastIndex(67)]. Was the raft log corrupted, truncated, or lost?"

// healthyInfo has one drive per node and one metadata group on the first three nodes.
func healthyInfo(nodes uint32, profile string) Info {
	i := Info{Formed: true, Expect: int(nodes), Profile: profile, Repair: RepairInfo{Known: true}, Groups: []GroupInfo{{Leader: 1}},
		Survives: []string{"Overall, from a healthy state: any node may fail."}}
	for id := uint32(1); id <= nodes; id++ {
		i.Nodes = append(i.Nodes, NodeInfo{ID: id, Name: fmt.Sprint("n", id), State: StateAlive})
		i.Drives = append(i.Drives, DriveInfo{ID: id, Node: id, State: StateActive, Path: fmt.Sprint("/mnt/d", id)})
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
