package condition

import (
	"fmt"
	"strings"

	"objstore/cluster"
	"objstore/internal/ident"
)

const maxNamed = 6 // drives in one message

// RackWarning is the note on a drain that weakens placement groups (placement.Result.Crowded).
const RackWarning = "Warning: this drain puts more of some objects' shards into one rack or node, whose loss may " +
	"then stop writes or lose data. To spread them out again, add as much capacity in the same rack or in a new one."

func newHold(kind HoldKind, rebuild bool, drives []ident.Drive, cause, fix string) Hold {
	h := Hold{Kind: kind, Rebuild: rebuild, Drives: drives, Cause: cause, Fix: fix, Message: cause}
	if fix != "" {
		h.Message += "; " + fix
	}
	return h
}

// waitingHold describes why drives that are down do not go out.
func waitingHold(v *cluster.View, kind HoldKind, drives []ident.Drive, vanished int) Hold {
	var why, fix string
	switch kind {
	case HoldOff:
		why, fix = "OBJ_REBUILD_AFTER is off", "start what is down"
	case HoldMaintenance:
		why, fix = "maintenance is on", "end it with objstore admin node maintenance NODE off"
	default:
		why = fmt.Sprintf("%d nodes vanished at once, and the limit is %d", vanished, vanishLimit(v))
		fix = "check the network and the power"
	}
	return newHold(kind, true, drives, fmt.Sprintf("%s will not be rebuilt automatically: %s", heldDrives(v, drives), why), fix)
}

// shortage is why the planner cannot place slots.
type shortage struct {
	kind    HoldKind // HoldDomains or HoldSpace
	rebuild bool
	target  bool // the slots move to the drives, not off them
}

func (s shortage) hold(v *cluster.View, drives []ident.Drive) Hold {
	why := "no spare failure domain is working"
	fix := "start the missing nodes, add or activate a node, or replace what has failed"
	if s.kind == HoldSpace {
		why, fix = "the other drives lack space", "add a drive or a node, or delete objects"
	}
	if names := awaitingRack(v); len(names) > 0 {
		fix = labelFix(names) + ", or " + fix
	}
	work := "%s cannot be fully drained: %s"
	switch {
	case s.target:
		work, why = "moves to %s cannot finish: %s", "no space is left there or on the other drives"
	case s.rebuild:
		work = "%s cannot be fully rebuilt: %s"
	}
	return newHold(s.kind, s.rebuild, drives, fmt.Sprintf(work, heldDrives(v, drives), why), fix)
}

// heldDrives returns text such as "drives 3 (n2), 4 (n2)".
func heldDrives(v *cluster.View, drives []ident.Drive) string {
	names := make([]string, 0, maxNamed)
	for _, id := range drives[:min(len(drives), maxNamed)] {
		names = append(names, fmt.Sprintf("%d (%s)", id, v.Nodes[v.Drives[id].Node].Name))
	}
	list := strings.Join(names, ", ")
	switch {
	case len(drives) == 1:
		return "drive " + list
	case len(drives) > maxNamed:
		return fmt.Sprintf("drives %s and %d more", list, len(drives)-maxNamed)
	}
	return "drives " + list
}
