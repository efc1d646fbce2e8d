package admin

import (
	"fmt"
	"strings"
	"testing"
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

var healthCases = []struct {
	change     func(*Info)
	line, next string
}{
	{func(*Info) {}, "HEALTHY: 4 nodes and 4 drives are up; no repairs are pending", "No action needed."},
	{func(i *Info) { *i = healthyInfo(1, "1+0") }, "HEALTHY: 1 node and 1 drive are up; no repairs are pending; profile 1+0 has no redundancy", "No action"},
	{func(i *Info) { i.Warnings = []string{"node 2 stopped its replica of group 0: destroyed"} }, "HEALTHY: 4 nodes and 4 drives are up; no repairs are pending", "warnings"},
	{func(i *Info) { i.Formed, i.Expect = false, 6 }, "FORMING: 4 of 6 nodes joined; S3 requests are not served yet", "objstore cluster token"},
	{func(i *Info) { *i = Info{} }, "UNKNOWN: this node has not loaded the cluster configuration", "--endpoint"},
	{func(i *Info) { i.Repair.Known = false }, "UNKNOWN: a metadata group did not report its repair count", "again"},
	{func(i *Info) { i.Groups[0].Leader = 0 }, "UNKNOWN: no leader is known for 1 of 1 metadata group", "again"},
	{func(i *Info) { i.Drives[3].State = "novel" }, "UNKNOWN: the state of drive 4 is novel", "again"},
	{func(i *Info) { i.Profile = "x" }, `UNKNOWN: profile "x" is not recognised`, "again"},
	{func(i *Info) { killNodes(i, 3) }, "DEGRADED: node n3 is down", "objstore cluster token --replace n3"},
	{func(i *Info) { killNodes(i, 3); i.Nodes[2].Name = "a;b" }, "DEGRADED: node a;b is down", "--replace 'a;b'"},
	{func(i *Info) { killNodes(i, 3); i.Nodes[2].State = StateUnknown }, "DEGRADED: node n3 is not responding", "Start node n3"},
	{func(i *Info) { killNodes(i, 2, 3) }, "CRITICAL: nodes n2 and n3 are down; no quorum in 1 of 1 metadata group, so reads and writes may fail", "Start nodes n2 and n3"},
	{func(i *Info) { killNodes(i, 3, 4) }, "CRITICAL: nodes n3 and n4 are down; too few drives accept shards, so writes may fail", "Start nodes"},
	{func(i *Info) { *i = healthyInfo(3, "2+1"); killNodes(i, 3) }, "CRITICAL: node n3 is down; too few drives accept shards, so writes may fail", "Start node n3"},
	{func(i *Info) { *i = healthyInfo(2, "1+1"); killNodes(i, 2) }, "CRITICAL: node n2 is down; no quorum in 1 of 1 metadata group, so reads and writes may fail",
		"power it off first, then restart node n1 with --forsake 2. Never use --forsake on both"},
	{func(i *Info) { *i = healthyInfo(2, "1+1"); i.Drives[1].State = StateMissing },
		"CRITICAL: drive 2 is missing; no quorum in 1 of 1 metadata group, so reads and writes may fail", "only node n1 with --forsake 2"},
	{func(i *Info) { killNodes(i, 4); i.Repair.Lost = 1 }, "CRITICAL: node n4 is down; 1 shard cannot be rebuilt, so some objects are unreadable", "Do not replace"},
	{func(i *Info) { i.Groups[0].Members[2].Learner = true }, "DEGRADED: fewer than 3 voters in 1 of 1 metadata group", "Keep all nodes running"},
	{func(i *Info) { *i = healthyInfo(8, "5+3") }, "DEGRADED: fewer than 5 voters in 1 of 1 metadata group", "Keep all nodes running"},
	{func(i *Info) { *i = healthyInfo(3, "1+1"); killNodes(i, 3); i.Drives[2].Unplaced = true }, "DEGRADED: node n3 is down", "Start node n3"},
	{func(i *Info) { killNodes(i, 3, 4); i.Nodes[2].Name = "n5" }, "CRITICAL: nodes n4 and n5 are down; too few drives accept shards, so writes may fail", "nodes n4 and n5"},
	{func(i *Info) { *i = healthyInfo(8, "5+3"); killNodes(i, 4, 5, 6, 7, 8) },
		"CRITICAL: nodes n4, n5, n6 and 2 more are down; too few drives are available, so reads and writes may fail", "Start nodes"},
	{func(i *Info) { i.Repair.Pending = 7 }, "DEGRADED: repair is pending for 7 shards", "Wait"},
	{func(i *Info) { i.Repair.Lost, i.Drives[1].State = 1, driveFenced }, "CRITICAL: 1 shard cannot be rebuilt, so some objects are unreadable; drive 2 is fenced", "Do not replace"},
	{func(i *Info) { i.Drives[1].State = StateMissing }, "DEGRADED: drive 2 is missing", "objstore admin drive replace 2 --path"},
	{func(i *Info) { i.Drives[1].State = driveFenced }, "DEGRADED: drive 2 is fenced", "objstore admin drive lift 2"},
	{func(i *Info) { i.Drives[1].State = driveFailed }, "DEGRADED: drive 2 is unusable", "Fix /mnt/d2 on node n2"},
	{func(i *Info) { i.Drives[1].State, i.Drives[1].Unreadable = driveFenced, true }, "DEGRADED: drive 2 is fenced", "fix the cause"},
	{func(i *Info) { i.Drives[1].MetadataFault = "corrupt" }, "DEGRADED: drive 2 is without working metadata", "recreated automatically"},
	{func(i *Info) { i.Drives[1].MetadataFault = "corrupt"; killNodes(i, 3) },
		"CRITICAL: node n3 is down; drive 2 is without working metadata; no quorum in 1 of 1 metadata group, so reads and writes may fail", "Start node n3"},
	{func(i *Info) { i.Drives[1].Unverified = true }, "UNKNOWN: node n2 has not yet verified that drive 2 is up to date", "again"},
	{func(i *Info) {
		i.Format, i.StoppedReplicas = 2, []StoppedReplica{{Node: 2, Drive: 2, Reason: "hash mismatch"}}
	}, "DEGRADED: 1 metadata replica stopped", "Wait"},
	{func(i *Info) {
		i.Format, i.StoppedReplicas = 2, []StoppedReplica{{Node: 2, Drive: 2, NeedsUpgrade: true}}
	}, "DEGRADED: 1 metadata replica stopped", "Upgrade objstore on node n2"},
	{func(i *Info) { i.Drives[1].State = driveFull }, "CRITICAL: drive 2 is full; writes of small objects may fail", "OBJ_GARBAGE_GRACE"},
	{func(i *Info) { i.Drives[1].Refilling = true }, "DEGRADED: drive 2 is being rebuilt", "objstore admin drive status 2"},
	{func(i *Info) { i.Drives[1].State, i.Drives[1].AwaitsRestart = StateMissing, true }, "DEGRADED: drive 2 is replaced but not in use yet", "Restart node n2 with the new folder /mnt/d2"},
	{func(i *Info) { i.Drives[0].State, i.Drives[1].State, i.Drives[1].Node = driveFenced, driveFenced, 1 }, "DEGRADED: drives 1 and 2 are fenced", "lift 1"},
	{func(i *Info) {
		i.Drives[0].State, i.Drives[1].State, i.Drives[1].Node, i.Expect = driveFenced, driveFenced, 1, 1
	},
		"CRITICAL: drives 1 and 2 are fenced; too few drives accept shards, so writes may fail", "lift 1"},
	{func(i *Info) {
		i.StoppedReplicas = []StoppedReplica{{Node: 2, Drive: 2, Group: 0, Reason: "hash mismatch"}}
	}, "DEGRADED: 1 metadata replica stopped", "objstore admin drive fence 2"},
	{func(i *Info) {
		i.StoppedReplicas = []StoppedReplica{{Node: 2, Drive: 2, Group: 0, Reason: "hash mismatch"}}
		killNodes(i, 3)
	},
		"CRITICAL: node n3 is down; 1 metadata replica stopped; no quorum in 1 of 1 metadata group, so reads and writes may fail", "Start node n3"},
	{func(i *Info) { i.Warnings = []string{"node 2 stopped its replica of group 0: " + rolledBackLog} }, "DEGRADED: 1 metadata replica stopped", "--replace n2"},
	{func(i *Info) { i.RDMA = []RDMAInfo{{Node: 1, Rails: []RDMARail{{Rail: "mlx5_0:1"}}}} }, "DEGRADED: RDMA rail mlx5_0:1 is down on node n1", "objstore pfc-check host"},
	{func(i *Info) {
		rails := []RDMARail{{Rail: "mlx5_0:1"}}
		i.RDMA = []RDMAInfo{{Node: 1, Rails: rails}, {Node: 2, Rails: rails}, {Node: 3, Rails: rails}}
	}, "DEGRADED: RDMA rail mlx5_0:1 is down on node n1, and 2 more RDMA faults", "objstore pfc-check host"},
	{func(i *Info) { i.RDMA = []RDMAInfo{{Node: 1, Peers: []RDMAPeer{{Node: 2, State: "circuit_open"}}}} }, "DEGRADED: RDMA to node n2 is failing on node n1", "objstore pfc-check"},
	{func(i *Info) { i.RDMA = []RDMAInfo{{Node: 1, Check: &KeptCheck{Verdict: "FAIL"}}} }, "DEGRADED: the last pfc-check failed on node n1", "objstore pfc-check"},
	{func(i *Info) {
		i.S3RDMA = []S3RDMAInfo{{Node: 1, Ports: []S3RDMAPort{{Name: "mlx5_0:1", Link: &S3RDMALink{SelfTests: []S3RDMASelfTest{{Result: SelfTestFailed}}}}}}}
	}, "DEGRADED: RDMA port mlx5_0:1 failed its self-test on node n1", "objstore pfc-check"},
}

func TestInfoOpensWithHealthAndNextAction(t *testing.T) {
	for _, tc := range healthCases {
		info := healthyInfo(4, "2+2")
		tc.change(&info)
		var out strings.Builder
		if err := info.WriteTable(&out); err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(out.String(), "\n")
		if lines[0] != tc.line || !strings.HasPrefix(lines[1], "Next: ") || !strings.Contains(lines[1], tc.next) {
			t.Errorf("got\n%s\n%s\nwant\n%s\nNext: …%s…", lines[0], lines[1], tc.line, tc.next)
		}
		if promised := strings.Contains(out.String(), "any node may fail"); promised != strings.HasPrefix(tc.line, "HEALTHY") {
			t.Errorf("%s: fault tolerance shown: %t", tc.line, promised)
		}
	}
}

func TestStoppedReplicasShareOneWarningPerCause(t *testing.T) {
	info := healthyInfo(4, "2+2")
	for group := range uint32(12) {
		info.StoppedReplicas = append(info.StoppedReplicas, StoppedReplica{Node: 2, Drive: 2, Group: group, Reason: fmt.Sprint(rolledBackLog, group)})
	}
	info.StoppedReplicas = append(info.StoppedReplicas, StoppedReplica{Node: 3, Drive: 3, Group: 0, Reason: "destroyed"})
	got := info.ReplicaWarnings()
	if len(got) != 2 || strings.Contains(got[0], "tocommit") || !strings.HasSuffix(got[0], "--replace n2") || !strings.HasSuffix(got[1], "No action needed.") {
		t.Errorf("warnings: %q", got)
	}
}

func FuzzAssessNeverCallsADeadNodeHealthy(f *testing.F) {
	f.Add("2+2", "node 2 stopped its replica of group 0: "+rolledBackLog, driveFenced)
	f.Fuzz(func(t *testing.T, profile, warning, state string) {
		info := healthyInfo(4, profile)
		info.Warnings, info.Drives[0].State = []string{warning}, state
		killNodes(&info, 3)
		if h := info.Assess(); h.Status != HealthDegraded && h.Status != HealthCritical || h.NextAction == "" {
			t.Errorf("%+v", h)
		}
	})
}

func TestAnOpenRecoveryIsNeverHealthy(t *testing.T) {
	info := healthyInfo(4, "2+2")
	info.Recovering = true
	if h := info.Assess(); h.Status != HealthDegraded || !strings.Contains(h.Summary, "recovery is open") || !strings.Contains(h.NextAction, "admin recovery report") {
		t.Errorf("got %+v", h)
	}
}
