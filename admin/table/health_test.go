package table

import (
	"fmt"
	"strings"
	"testing"

	"objstore/admin"
)

// healthyInfo has one drive per node and one metadata group on the first three nodes.
func healthyInfo(nodes uint32, profile string) admin.Info {
	i := admin.Info{Formed: true, Expect: int(nodes), Profile: profile, Repair: admin.RepairInfo{Known: true}, Groups: []admin.GroupInfo{{Leader: 1}},
		Health:   admin.Health{Status: admin.HealthHealthy, Summary: "everything is up", NextAction: "No action needed."},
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

func TestTheToleranceIsShownOnlyIfTheNodeSaysHealthy(t *testing.T) {
	for want, status := range map[string]admin.HealthStatus{"HEALTHY": admin.HealthHealthy, "DEGRADED": admin.HealthDegraded, "UNKNOWN": ""} {
		info := healthyInfo(4, "2+2")
		info.Health.Status = status
		got := printed(t, Info, &info)
		if !strings.HasPrefix(got, want) || strings.Contains(got, "any node may fail") != (status == admin.HealthHealthy) {
			t.Errorf("want %s, and the tolerance only if healthy; got\n%s", want, got)
		}
	}
}
