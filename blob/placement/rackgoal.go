package placement

import (
	"fmt"
	"strconv"
	"strings"

	"objstore/cluster"
	"objstore/erasure"
)

// A rack goal is the number of rack losses that a profile has survived, if that is more than one.
//
// The planner gives up little space to gain such protection, but keeps it at any cost. A rebuild or
// a wrong label can crowd a rack, and the table then no longer shows what there was to keep. The
// invariant is that the cluster regains its goal whenever the data fits. A goal falls only when the
// operator leaves too few racks for it.

const rackGoalPrefix = "placement.rack_losses."

func rackGoalSetting(p erasure.Profile) string {
	return fmt.Sprintf("%s%d_%d", rackGoalPrefix, p.K, p.M)
}

func rackGoal(v *cluster.View, p erasure.Profile) int {
	goal, _ := strconv.Atoi(v.Setting[rackGoalSetting(p)]) // 0 if there is none
	return goal
}

// RackGoals returns the cluster settings that must change to record the rack goals.
func RackGoals(v *cluster.View) map[string]string {
	racks := map[string]bool{}
	for _, d := range v.Drives {
		if n := v.Nodes[d.Node]; d.State != cluster.DriveRemoved && !n.Removed && n.Rack != "" {
			racks[n.Rack] = true
		}
	}
	t, most := newTopology(v), map[erasure.Profile]int{}
	for pg := range v.LivePGs() {
		_, shards := t.survivalOf(pg, levelRack)
		most[pg.Profile] = max(most[pg.Profile], shards)
	}
	changes := map[string]string{}
	for name := range v.Setting {
		if strings.HasPrefix(name, rackGoalPrefix) {
			changes[name] = ""
		}
	}
	for p, shards := range most {
		lowestLimit := (p.N()-1)/max(len(racks), 1) + 1
		goal := min(max(rackGoal(v, p), int(p.M)/shards), int(p.M)/lowestLimit)
		if goal == rackGoal(v, p) {
			delete(changes, rackGoalSetting(p))
		} else if goal > 1 {
			changes[rackGoalSetting(p)] = strconv.Itoa(goal)
		}
	}
	return changes
}
