package table

import (
	"fmt"
	"strings"
	"testing"

	"objstore/admin"
)

const rolledBackLog = "panic: tocommit(68) is out of range [lastIndex(67)]. Was the raft log corrupted, truncated, or lost?"

// healthyInfo has one drive per node and one metadata group on the first three nodes.
func healthyInfo(nodes uint32, profile string) admin.Info {
	i := admin.Info{Formed: true, Expect: int(nodes), Profile: profile, Repair: admin.RepairInfo{Known: true}, Groups: []admin.GroupInfo{{Leader: 1}},
		Survives: []string{"Overall, from a healthy state: any node may fail."}}
	for id := uint32(1); id <= nodes; id++ {
		i.Nodes = append(i.Nodes, admin.NodeInfo{ID: id, Name: fmt.Sprint("n", id), State: admin.StateAlive})
		i.Drives = append(i.Drives, admin.DriveInfo{ID: id, Node: id, State: admin.StateActive, Path: fmt.Sprint("/mnt/d", id)})
		if id <= 3 {
			i.Groups[0].Members = append(i.Groups[0].Members, admin.MemberInfo{Node: id, Drive: id})
		}
	}
	return i
}

func killNodes(i *admin.Info, ids ...int) {
	for _, id := range ids {
		i.Nodes[id-1].State, i.Drives[id-1].State = admin.StateDead, admin.StateUnknown
	}
}

func TestTheFirstReleaseGetsACoarseVerdict(t *testing.T) {
	for want, change := range map[string]func(*admin.Info){
		"HEALTHY: 4 nodes and 4 drives are up; no repairs are pending\nNext: No action needed.": func(*admin.Info) {},
		"HEALTHY: 4 nodes and 4 drives are up; no repairs are pending\nNext: Read":              func(i *admin.Info) { i.Warnings = []string{"node 2 stopped its replica of group 0: destroyed"} },
		"FORMING: 4 of 6 nodes joined":                       func(i *admin.Info) { i.Formed, i.Expect = false, 6 },
		"UNKNOWN: reports that are missing: 1\n":             func(i *admin.Info) { i.Repair.Known = false },
		"UNKNOWN: reports that are missing":                  func(i *admin.Info) { *i = admin.Info{} },
		"UNKNOWN: metadata groups without a known leader: 1": func(i *admin.Info) { i.Groups[0].Leader = 0 },
		"DEGRADED: nodes that do not answer: 1;":             func(i *admin.Info) { killNodes(i, 3) },
		"DEGRADED: drives that do not work fully: 2":         func(i *admin.Info) { i.Drives[0].State, i.Drives[1].Refilling = "fenced", true },
		"DEGRADED: stopped metadata replicas: 1":             func(i *admin.Info) { i.Warnings = []string{"node 2 stopped its replica of group 0: " + rolledBackLog} },
		"DEGRADED: metadata groups that lack voters: 1":      func(i *admin.Info) { i.Groups[0].Members[2].Learner = true },
		"DEGRADED: nodes with an RDMA rail down: 1":          func(i *admin.Info) { i.RDMA = []admin.RDMAInfo{{Node: 1, Rails: []admin.RDMARail{{Rail: "mlx5_0:1"}}}} },
		"DEGRADED: shards that await repair: 7":              func(i *admin.Info) { i.Repair.Pending = 7 },
		"CRITICAL: nodes that do not answer: 2;": func(i *admin.Info) {
			killNodes(i, 2, 3)
			i.Groups[0].Leader = 0
		},
		"CRITICAL: shards that cannot be rebuilt: 1": func(i *admin.Info) { i.Repair.Lost = 1 },
	} {
		info := healthyInfo(4, "2+2")
		change(&info)
		got := printed(t, Info, &info)
		if !strings.HasPrefix(got, want) || strings.Contains(got, "any node may fail") != strings.HasPrefix(want, "HEALTHY") {
			t.Errorf("want %q, and the tolerance only if healthy; got\n%s", want, got)
		}
	}
}
