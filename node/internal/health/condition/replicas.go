package condition

import (
	"fmt"
	"strings"

	"objstore/admin"
	"objstore/internal/ident"
)

// rolledBack recognises a log that lacks entries that the replica had acknowledged.
func rolledBack(s admin.StoppedReplica) bool {
	return strings.Contains(s.Reason, "restored from an old copy")
}

// replicaFaults has one cause for each drive and reason, and the steps for the first.
func (a *advisor) replicaFaults() []finding {
	stopped := a.stopped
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
	f := degraded(admin.KindReplicaStopped, "node "+a.v.NodeName(ident.Node(stopped[0].Node)),
		count(len(stopped), "metadata replica")+" stopped", a.replicaSteps(stopped[0])...)
	for _, c := range causes {
		f.Causes = append(f.Causes, fmt.Sprintf("node %s stopped its replica of %s on drive %d: %s",
			a.v.NodeName(ident.Node(c.Node)), enumerate("group", numbers(groups[c])), c.Drive, c.Reason))
	}
	return []finding{f}
}

func (a *advisor) replicaSteps(s admin.StoppedReplica) []step {
	node := a.v.NodeName(ident.Node(s.Node))
	switch {
	case s.NeedsUpgrade:
		return []step{say("Upgrade objstore on node %s.", node)}
	case rolledBack(s):
		return []step{say("Wait. Node %s lost writes or was restored from an old copy, and catches up automatically while the other replicas have a quorum.", node)}
	}
	return []step{say("Wait; the replica is recreated automatically while the others have a quorum. Then test the drives and the memory of node %s.", node)}
}

// disputeFaults names no command, because only the operator can tell which drive is suspect.
func (a *advisor) disputeFaults() []finding {
	var faults []finding
	for _, id := range sortedKeys(a.groups) {
		if g := a.groups[id]; g.Disputed {
			faults = append(faults, degraded(admin.KindReplicasDiffer, fmt.Sprint("group ", id),
				fmt.Sprintf("the replicas of metadata group %d differ, and none is known to be right", id),
				say("Find hash_disagreement in the log of node %s. Test the drives and the memory of the nodes that it names, and fence the faulty drive.",
					a.v.NodeName(ident.Node(g.Leader)))))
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
