package admin

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/shellword"
)

// StoppedReplica is a metadata replica that its node has stopped.
type StoppedReplica struct {
	Node   uint32 `json:"node"`
	Drive  uint32 `json:"drive"`
	Group  uint32 `json:"group"`
	Reason string `json:"reason"` // as the Raft host reported it
}

// retired reports whether the replica left its group normally and is being deleted.
func (s StoppedReplica) retired() bool { return s.Reason == "destroyed" }

// rolledBack recognises the Raft library's message for a log that lacks entries the replica had acknowledged.
func (s StoppedReplica) rolledBack() bool {
	return strings.Contains(s.Reason, "tocommit(") && strings.Contains(s.Reason, "is out of range")
}

// ReplicaWarnings explains i.StoppedReplicas, with one warning per drive and cause.
func (i *Info) ReplicaWarnings() []string {
	var causes []StoppedReplica
	groups, actions := map[StoppedReplica][]string{}, map[StoppedReplica]string{}
	for _, s := range i.StoppedReplicas {
		cause := StoppedReplica{Node: s.Node, Drive: s.Drive, Reason: s.Reason}
		switch {
		case s.retired():
			cause.Reason = "the replica has left the group and is being deleted"
		case s.rolledBack():
			cause.Reason = "the Raft log lacks entries that the drive had acknowledged"
		}
		if groups[cause] == nil {
			causes, actions[cause] = append(causes, cause), i.replicaAction(s)
		}
		groups[cause] = append(groups[cause], fmt.Sprint(s.Group))
	}
	var warnings []string
	for _, c := range causes {
		warnings = append(warnings, fmt.Sprintf("node %d stopped its replica of %s on drive %d: %s. %s",
			c.Node, enumerate("group", groups[c]), c.Drive, c.Reason, actions[c]))
	}
	return warnings
}

func (i *Info) replicaAction(s StoppedReplica) string {
	node := i.nodeName(s.Node)
	switch {
	case s.retired():
		return "No action needed."
	case s.rolledBack():
		return fmt.Sprintf("Node %s lost writes or was restored from an old copy. Stop it, then replace it: objstore cluster token --replace %s", node, shellword.Quote(node))
	case s.Drive == 0:
		return fmt.Sprintf("Find the drive in the log of node %s, then move its replicas: objstore admin drive fence DRIVE", node)
	}
	return fmt.Sprintf("Check the drive and the memory of node %s. To move the replicas to other drives: objstore admin drive fence %d", node, s.Drive)
}

// stoppedReplicas returns the replicas that a fault has stopped. Older nodes report them only as warnings, without the drive.
func (i *Info) stoppedReplicas() []StoppedReplica {
	all := slices.Clone(i.StoppedReplicas)
	if len(all) == 0 {
		for _, warning := range i.Warnings {
			head, reason, _ := strings.Cut(warning, ": ")
			s := StoppedReplica{Reason: reason}
			if _, err := fmt.Sscanf(head, "node %d stopped its replica of group %d", &s.Node, &s.Group); err == nil {
				all = append(all, s)
			}
		}
	}
	return slices.DeleteFunc(all, StoppedReplica.retired)
}

func (i *Info) replicaFaults() []fault {
	stopped := i.stoppedReplicas()
	if len(stopped) == 0 {
		return nil
	}
	return []fault{{plural(len(stopped), "metadata replica") + " stopped", i.replicaAction(stopped[0])}}
}
