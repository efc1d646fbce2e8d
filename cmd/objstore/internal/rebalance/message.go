package rebalance

import (
	"fmt"
	"strings"

	"objstore/cluster"
	"objstore/internal/ident"
)

const maxNamed = 6 // drives in one message

func holdMessage(v *cluster.View, kind HoldKind, drives []ident.Drive, vanished int) string {
	var why string
	switch kind {
	case HoldFormat:
		why = "the upgrade is not finalized; when every node is running, run objstore admin upgrade finalize"
	case HoldOff:
		why = "OBJ_REBUILD_AFTER is off; to rebuild anyway, run objstore admin drive drain DRIVE"
	case HoldMaintenance:
		why = "maintenance is on; end it with objstore admin node maintenance NODE off"
	default:
		why = fmt.Sprintf("%d nodes vanished at once, and the limit is %d; check the network and the power, or run objstore admin node drain NODE for each node that is gone for good",
			vanished, vanishLimit(v))
	}
	return fmt.Sprintf("%s will not be rebuilt automatically: %s", nameDrives(v, drives), why)
}

func shortage(kind HoldKind) string {
	if kind == HoldSpace {
		return "the other drives lack space; add a drive or a node, or delete objects"
	}
	return "no spare failure domain is working; start the missing nodes, add or activate a node, or replace what has failed"
}

// nameDrives returns text such as "drives 3 (n2), 4 (n2)".
func nameDrives(v *cluster.View, drives []ident.Drive) string {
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
