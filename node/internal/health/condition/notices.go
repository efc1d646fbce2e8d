package condition

import (
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
)

// unneeded names the nodes and drives that are down, but hold nothing.
func (a *advisor) unneeded() (notices []finding) {
	nodes := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return a.answered(id) || a.needed(id) })
	if len(nodes) > 0 {
		id, names := nodes[0], a.names(nodes)
		f := notice(admin.KindUnneeded, enumerate("node", names), describe("node", names, "down but no longer needed"))
		if !a.v.Excluded(id) && len(a.witnesses(id)) == 0 {
			f.Steps = []step{say("Start node %s to use it again.", a.v.NodeName(id))}
		}
		if _, err := a.CheckRemoveNode(id, false); err == nil && a.movable() {
			f.Steps = append(f.Steps, offer("If it will not return, remove it", "objstore admin node remove "+a.word(id))...)
		}
		notices = append(notices, f)
	}
	drives := a.drivesWhere(func(id ident.Drive, d admin.DriveInfo) bool {
		return driveCondition(d) != stateActive && !slices.Contains(nodes, ident.Node(d.Node)) && a.vacated(id)
	})
	if len(drives) > 0 {
		notices = append(notices, notice(admin.KindUnneeded, enumerate("drive", numbers(drives)),
			describe("drive", numbers(drives), "out of service but no longer needed"),
			append(a.reuseSteps(drives[0]), offer("Or remove it", a.RemoveCommand(drives[0]))...)...))
	}
	return notices
}

// drivesWhere returns the matching drives that are not removed, in order.
func (c *Cluster) drivesWhere(match func(ident.Drive, admin.DriveInfo) bool) []ident.Drive {
	return slices.DeleteFunc(sortedKeys(c.drives), func(id ident.Drive) bool {
		return c.drives[id].State == stateRemoved || !match(id, c.drives[id])
	})
}

// throttling names the nodes that keep turning requests away.
func (a *advisor) throttling() []finding {
	busy := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return a.in.Reports[id].Throttled == 0 })
	if len(busy) == 0 {
		return nil
	}
	nodes := enumerate("node", a.names(busy))
	return []finding{notice(admin.KindThrottled, nodes, "requests through "+nodes+" get 503 SlowDown",
		say("If this lasts, check the log of %s for the user and the limit.", nodes))}
}

// clientFaultNotices names the nodes whose clients keep causing failures. A port that no other node
// can test may be to blame instead, so the advice mentions it.
func (a *advisor) clientFaultNotices() []finding {
	failing := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool {
		r := a.in.Reports[id]
		return r.ClientFaults == 0 || slices.ContainsFunc(r.S3RDMA.Ports, cutOff)
	})
	if len(failing) == 0 {
		return nil
	}
	nodes := enumerate("node", a.names(failing))
	return []finding{notice(admin.KindClientFaults, nodes, "requests through "+nodes+" fail for causes that point to their clients",
		say("The log there names the clients and the causes. If no client answers RDMA, also check the switch."))}
}

// scrubNotices names the nodes whose scrub does not keep its interval.
func (a *advisor) scrubNotices() []finding {
	late := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return a.in.Reports[id].ScrubBehind == "" })
	if len(late) == 0 {
		return nil
	}
	nodes := enumerate("node", a.names(late))
	return []finding{notice(admin.KindScrub, nodes, "the scrub is behind on "+nodes+": "+a.in.Reports[late[0]].ScrubBehind,
		say("Raise OBJ_VERIFY_RATE_BYTES or OBJ_VERIFY_INTERVAL on every node."))}
}

// notices returns what needs attention without being a fault.
func (a *advisor) notices() (notices []finding) {
	notices = slices.Concat(a.clockNotices(), a.preflightNotices(), a.rdmaMTUNotices(), a.roomNotices(), a.throttling(), a.clientFaultNotices())
	twins := map[ident.Node]bool{}
	for _, id := range sortedKeys(a.in.Reports) {
		for _, w := range a.in.Reports[id].Warnings {
			notices = append(notices, notice(admin.KindFolder, "node "+a.v.NodeName(id), fmt.Sprintf("node %s: %s", a.v.NodeName(id), w)))
		}
		for _, t := range a.in.Reports[id].Twins {
			node := "node " + a.v.NodeName(t.Node)
			if !twins[t.Node] {
				twins[t.Node] = true
				notices = append(notices, notice(admin.KindTwin, node, fmt.Sprintf("a second process of %s was refused at %s, because the node runs at %s", node, t.Refused, t.Running),
					say("It uses a copy of the node's data folders: keep it stopped, or empty them.")))
			}
		}
	}
	if ids := numbers(a.drivesWhere(func(_ ident.Drive, d admin.DriveInfo) bool { return d.NearlyFull && d.State != stateFull })); len(ids) > 0 {
		notices = append(notices, notice(admin.KindNearlyFull, enumerate("drive", ids), describe("drive", ids, "nearly full, with less than 15 % free"),
			say("Delete objects, or make room in the file system.")))
	}
	return slices.Concat(notices, a.scrubNotices(), a.layoutNotices(), a.policyNotices(), a.proxyNotices(), a.providerNotices(), a.sealingNotices(), a.rotationNotices(),
		a.clientPathNotices(), a.dnsNotices())
}

// layoutNotices describes the operator's choices that keep data from moving, and the drains that have ended.
func (a *advisor) layoutNotices() (notices []finding) {
	notices = a.unlabelledNotices()
	add := func(subject, text, advice, command string) {
		f := notice(admin.KindLayout, subject, text)
		if a.movable() {
			f.Steps = offer(advice, command)
		}
		notices = append(notices, f)
	}
	nodesWhere := func(match func(ident.Node) bool) ([]ident.Node, []string) {
		ids := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return !match(id) })
		return ids, a.names(ids)
	}
	hasDrive := func(node ident.Node, match func(ident.Drive) bool) bool {
		return slices.ContainsFunc(DrivesOf(a.v, node), match)
	}
	if ids, names := nodesWhere(func(id ident.Node) bool {
		return hasDrive(id, func(d ident.Drive) bool { return a.v.Drives[d].Mode == cluster.ModeStandby })
	}); len(ids) > 0 {
		add(enumerate("node", names), describe("node", names, "on standby"), "To move data there", "objstore admin node activate "+a.word(ids[0]))
	}
	if ids, names := nodesWhere(func(id ident.Node) bool { return a.v.Nodes[id].Maintenance }); len(ids) > 0 {
		add(enumerate("node", names), describe("node", names, "in maintenance, which suspends the automatic rebuild"),
			"Afterwards", "objstore admin node maintenance "+a.word(ids[0])+" off")
	}
	if ids := a.drivesWhere(func(id ident.Drive, d admin.DriveInfo) bool {
		return a.v.Drives[id].Mode == cluster.ModeDrain && driveCondition(d) == stateActive && a.vacated(id)
	}); len(ids) > 0 {
		add(enumerate("drive", numbers(ids)), describe("drive", numbers(ids), "drained"), "Run", a.RemoveCommand(ids[0]))
	}
	if a.v.Paused() {
		add("cluster", "drains and balancing are paused", "To continue", "objstore admin rebalance resume")
	}
	for _, h := range a.holds {
		if !h.Rebuild {
			notices = append(notices, notice(admin.KindLayout, enumerate("drive", numbers(h.Drives)), h.Cause, a.holdSteps(h)...))
		}
	}
	return notices
}
