package admin

import (
	"regexp"
	"strings"
	"testing"
)

func TestNoDestructiveStepIsAdvisedAtTheCostOfQuorumOrData(t *testing.T) {
	destructive := regexp.MustCompile(`Stop it|--replace|--forsake|drive (fence|replace)`)
	stop := func(i *Info, reason string) {
		i.StoppedReplicas = []StoppedReplica{{Node: 1, Drive: 1, Group: 0, Reason: reason}}
	}
	for name, change := range map[string]func(*Info){
		"stop with a node down":          func(i *Info) { stop(i, rolledBackLog); killNodes(i, 3) },
		"stop the only node":             func(i *Info) { *i = healthyInfo(1, "1+0"); stop(i, rolledBackLog) },
		"stop during repair":             func(i *Info) { stop(i, rolledBackLog); i.Repair.Pending = 1 },
		"fence one of three":             func(i *Info) { *i = healthyInfo(3, "2+1"); stop(i, "hash") },
		"fence a second drive":           func(i *Info) { stop(i, "hash"); i.Drives[3].State = driveFenced },
		"replace with lost shards":       func(i *Info) { killNodes(i, 4); i.Repair.Lost = 1 },
		"replace with unknown repairs":   func(i *Info) { killNodes(i, 4); i.Repair.Known = false },
		"replace a source of repairs":    func(i *Info) { killNodes(i, 4); i.Drives[0].Refilling, i.Repair.Pending = true, 1 },
		"replace the only, fenced drive": func(i *Info) { *i = healthyInfo(1, "1+0"); i.Drives[0].State = driveFenced },
		"replace two failed voters":      func(i *Info) { i.Drives[0].State, i.Drives[1].State = driveFailed, driveFailed },
		"forsake with lost shards":       func(i *Info) { *i = healthyInfo(2, "1+1"); killNodes(i, 2); i.Repair.Lost = 1 },
		"forsake the only full copy":     func(i *Info) { *i = healthyInfo(2, "1+1"); killNodes(i, 2); i.Drives[0].Refilling = true },
		"forsake the only good replica":  func(i *Info) { *i = healthyInfo(2, "1+1"); killNodes(i, 2); stop(i, "hash") },
	} {
		info := healthyInfo(4, "2+2")
		change(&info)
		if advice := info.Assess().NextAction + strings.Join(info.ReplicaWarnings(), "\n"); destructive.MatchString(advice) {
			t.Errorf("%s: %s", name, advice)
		}
	}
}
