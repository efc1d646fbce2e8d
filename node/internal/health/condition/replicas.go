package condition

import (
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/format"
	"objstore/internal/ident"
)

// left recognises a replica that left its group normally. Only older nodes report it.
func left(s admin.StoppedReplica) bool { return s.Reason == "destroyed" }

// rolledBack recognises a log that lacks entries that the replica had acknowledged. Older nodes pass
// on the Raft library's message.
func rolledBack(s admin.StoppedReplica) bool {
	return strings.Contains(s.Reason, "restored from an old copy") ||
		(strings.Contains(s.Reason, "tocommit(") && strings.Contains(s.Reason, "is out of range"))
}

// replicaFaults has one cause for each drive and reason, and the steps for the first.
func (a *advisor) replicaFaults() []finding {
	stopped := slices.DeleteFunc(slices.Clone(a.stopped), left)
	if len(stopped) == 0 {
		return nil
	}
	var causes []admin.StoppedReplica
	groups := map[admin.StoppedReplica][]uint32{}
	for _, s := range stopped {
		cause := admin.StoppedReplica{Node: s.Node, Drive: s.Drive, Reason: s.Reason}
		if rolledBack(s) {
			cause.Reason = "the Raft log lacks entries that the drive had acknowledged"
		}
		if groups[cause] == nil {
			causes = append(causes, cause)
		}
		groups[cause] = append(groups[cause], s.Group)
	}
	f := degraded(admin.KindReplicaStopped, "node "+a.name(ident.Node(stopped[0].Node)),
		count(len(stopped), "metadata replica")+" stopped", a.replicaSteps(stopped[0])...)
	for _, c := range causes {
		f.Causes = append(f.Causes, fmt.Sprintf("node %s stopped its replica of %s on drive %d: %s",
			a.name(ident.Node(c.Node)), enumerate("group", numbers(groups[c])), c.Drive, c.Reason))
	}
	return []finding{f}
}

func (a *advisor) replicaSteps(s admin.StoppedReplica) []step {
	node := a.name(ident.Node(s.Node))
	switch {
	case s.NeedsUpgrade:
		return []step{say("Upgrade objstore on node %s.", node)}
	case a.v.Format >= format.FreshReplicaIDs && rolledBack(s):
		return []step{say("Wait. Node %s lost writes or was restored from an old copy, and catches up automatically while the other replicas have a quorum.", node)}
	case a.v.Format >= format.FreshReplicaIDs:
		return []step{say("Wait; the replica is recreated automatically while the others have a quorum. Then test the drives and the memory of node %s.", node)}
	}
	drives := DrivesOf(a.v, ident.Node(s.Node))
	if s.Drive != 0 && !rolledBack(s) {
		drives = []ident.Drive{ident.Drive(s.Drive)}
	}
	steps := []step{say("Replicas are recreated automatically only after the upgrade is finalized.")}
	if rolledBack(s) {
		steps = append(steps, say("Node %s lost writes or was restored from an old copy.", node))
	} else {
		steps = append(steps, say("Check the log, the drives and the memory of node %s.", node))
	}
	switch {
	case !a.canTakeOffline(drives):
		return append(steps, say("Keep the node running: the cluster cannot spare it now. Resolve any other faults, then check again. If there are none, back up the objects."))
	case rolledBack(s): // a node that answers cannot be replaced
		return append(steps, say("Stop it, and then ask another node how to replace it."))
	case s.Drive == 0:
		return append(steps, offer("Find the drive in that log, then move its replicas", "objstore admin drive fence DRIVE")...)
	}
	return append(steps, offer("To move the replicas to other drives", fmt.Sprint("objstore admin drive fence ", s.Drive))...)
}

// disputeFaults names no command, because only the operator can tell which drive is suspect.
func (a *advisor) disputeFaults() []finding {
	var faults []finding
	for _, id := range sortedKeys(a.groups) {
		if g := a.groups[id]; g.Disputed {
			faults = append(faults, degraded(admin.KindReplicasDiffer, fmt.Sprint("group ", id),
				fmt.Sprintf("the replicas of metadata group %d differ, and none is known to be right", id),
				say("Find hash_disagreement in the log of node %s. Test the drives and the memory of the nodes that it names, and fence the faulty drive.",
					a.name(ident.Node(g.Leader)))))
		}
	}
	return faults
}

// voterFaults does not count a lost replica, which stays a member until the controller removes it.
func (a *advisor) voterFaults() []finding {
	want := a.v.WantedVoters()
	short := a.countGroups(func(g ident.Group, _ Votes) bool {
		return countFunc(a.voters(g), func(m admin.MemberInfo) bool { return !a.replicaLost(g, m) }) < want
	})
	if short == 0 {
		return nil
	}
	return []finding{degraded(admin.KindVoters, "cluster", fmt.Sprintf("fewer than %d voters in %d of %s", want, short, count(len(a.groups), "metadata group")),
		say("Keep all nodes running; voters are added automatically. If nothing changes in a few minutes, check the node logs."))}
}
