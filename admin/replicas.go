package admin

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/format"
	"objstore/internal/shellword"
)

// StoppedReplica is a metadata replica that its node has stopped.
type StoppedReplica struct {
	Node   uint32 `json:"node"`
	Drive  uint32 `json:"drive"`
	Group  uint32 `json:"group"`
	Reason string `json:"reason"` // as the Raft host reported it

	NeedsUpgrade bool `json:"needs_upgrade,omitempty"` // it is sound, but met an entry that its node's binary does not know
}

// retired reports whether the replica left its group normally and is being deleted.
func (s StoppedReplica) retired() bool { return s.Reason == "destroyed" }

// rolledBack recognises a log that lacks entries the replica had acknowledged. Older nodes pass on the Raft library's message.
func (s StoppedReplica) rolledBack() bool {
	return strings.Contains(s.Reason, "restored from an old copy") || strings.Contains(s.Reason, "tocommit(") && strings.Contains(s.Reason, "is out of range")
}

// isOn reports whether the replica may be on the drive. Older nodes do not name the drive.
func (s StoppedReplica) isOn(node, drive uint32) bool {
	return s.Drive == drive || s.Drive == 0 && s.Node == node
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
	case s.NeedsUpgrade:
		return fmt.Sprintf("Upgrade objstore on node %s.", node)
	case i.Format >= format.FreshReplicaIDs && s.rolledBack():
		return fmt.Sprintf("Wait. Node %s lost writes or was restored from an old copy, and catches up automatically while the other replicas have a quorum.", node)
	case i.Format >= format.FreshReplicaIDs:
		return fmt.Sprintf("Wait; the replica is recreated automatically while the others have a quorum. Then test the drives and the memory of node %s.", node)
	}
	return "Replicas are recreated automatically only after objstore admin upgrade finalize. Until then: " + i.manualReplicaAction(s)
}

func (i *Info) manualReplicaAction(s StoppedReplica) string {
	node := i.nodeName(s.Node)
	const keepRunning = "Keep the node running: the cluster cannot spare it now. Resolve any other faults, then check again. If there are none, back up the objects."
	switch {
	case s.rolledBack() && !i.canTakeOffline(drivesOfNode(s.Node)):
		return fmt.Sprintf("Node %s lost writes or was restored from an old copy. %s", node, keepRunning)
	case s.rolledBack():
		return fmt.Sprintf("Node %s lost writes or was restored from an old copy. Stop it, then replace it: objstore cluster token --replace %s", node, shellword.Quote(node))
	case !i.canTakeOffline(func(d DriveInfo) bool { return s.isOn(d.Node, d.ID) }):
		return fmt.Sprintf("Check the log, the drives and the memory of node %s. %s", node, keepRunning)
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

func (g GroupInfo) voters() []MemberInfo {
	return slices.DeleteFunc(slices.Clone(g.Members), func(m MemberInfo) bool { return m.Learner })
}

// voterFaults reports groups with fewer voters than cluster.ReplicationFactorAt gives them. It derives that number from the
// profile, so that it also works with the answer of an older node.
func (i *Info) voterFaults() []fault {
	p, _ := i.erasureProfile()
	want, short := min(3, p.N()), 0
	if p.N() >= 5 && (p.M >= 3 || p.M == 2 && i.Format >= format.FiveReplicas) {
		want = 5
	}
	for _, g := range i.Groups {
		if len(g.voters()) < want {
			short++
		}
	}
	if short == 0 {
		return nil
	}
	return []fault{{fmt.Sprintf("fewer than %d voters in %d of %s", want, short, plural(len(i.Groups), "metadata group")),
		"Keep all nodes running; voters are added automatically. If nothing changes in a few minutes, check the node logs."}}
}
