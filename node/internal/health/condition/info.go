package condition

import (
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/keys/kms"
)

// Info describes the cluster. The caller adds what only it knows, such as its version.
func (c *Cluster) Info() admin.Info {
	v, redundancy := c.v, c.redundancy()
	info := admin.Info{ClusterID: v.ClusterID.String(), Format: v.Format, Formed: v.Formed, Expect: v.Expect, MapEpoch: v.Epoch,
		PGs:        countFunc(v.PGs, func(p cluster.PG) bool { return p.State != cluster.PGRetired }),
		AnsweredBy: uint32(c.in.Self), Buckets: len(v.Buckets), Recovering: v.Recovering(), Time: c.in.Now,
		Moves: unfinishedMoves(v), StoppedReplicas: slices.Clone(c.stopped), Repair: c.repairs(), Redundancy: &redundancy,
		Unreadable: c.in.Unreadable, MasterKeys: kms.Labels(v, nil), Backlogs: c.in.Backlogs.summary(), LastBackup: v.LastBackup()}
	if v.Formed {
		info.Profile, info.Survives = v.Profile.String(), cluster.DescribeLayout(AfterRetiring(v, c.in.Empty...))
	}
	info.Usable = UsableSpace(plannerInput(v, c.Survey()))
	info.Repair.Incomplete = redundancy.UnavailableDrives > 0 || info.Moves.Rebuilding > 0
	leads := map[ident.Node]int{}
	for _, id := range sortedKeys(c.groups) {
		info.Groups = append(info.Groups, c.groups[id])
		leads[ident.Node(c.groups[id].Leader)]++
	}
	for _, id := range c.v.Members() {
		n, report := v.Nodes[id], c.in.Reports[id]
		info.Nodes = append(info.Nodes, admin.NodeInfo{ID: uint32(id), Name: n.Name, State: c.nodeState(id), S3: n.S3, Admin: n.Admin,
			Internode: n.Internode, Leaders: leads[id], Rack: n.Rack, Maintenance: n.Maintenance, EmulatedRDMA: report.EmulatedRDMA,
			Version: report.Version, DownSince: c.downSince(id), NodeKeyID: report.NodeKeyID})
		if report.RDMA != nil {
			info.RDMA = append(info.RDMA, *report.RDMA)
		}
		if report.S3RDMA.State != "" {
			info.S3RDMA = append(info.S3RDMA, report.S3RDMA)
		}
	}
	a := &advisor{Cluster: c, info: &info}
	a.planRebuilds()
	for _, id := range sortedKeys(c.drives) {
		d := c.drives[id]
		d.RebuildAt = a.due[id]
		info.Drives = append(info.Drives, d)
	}
	for _, h := range a.holds {
		hold := admin.MoveHold{Kind: string(h.Kind), Rebuild: h.Rebuild, Message: c.HoldMessage(h)}
		for _, id := range h.Drives {
			hold.Drives = append(hold.Drives, uint32(id))
		}
		info.Holds = append(info.Holds, hold)
	}
	info.FullRedundancy = a.fullRedundancy()
	info.Health = a.health()
	for _, f := range info.Health.All() {
		info.Warnings = append(info.Warnings, f.Warnings()...)
	}
	info.Protection = a.protection()
	return info
}

// repairs adds up the repair queues.
func (c *Cluster) repairs() admin.RepairInfo {
	sum := admin.RepairInfo{Known: c.v.Formed}
	for id := range c.v.Groups {
		q, answered := c.in.Queues[id]
		sum.Known = sum.Known && (answered || id == 0) // group 0 has no objects
		sum.Pending, sum.Lost = sum.Pending+q.Pending, sum.Lost+q.Lost
	}
	return sum
}

// protection promises what the cluster survives only if nothing is known to be lacking.
func (a *advisor) protection() admin.Protection {
	is := func(state admin.ProtectionState, format string, args ...any) admin.Protection {
		return admin.Protection{State: state, Text: fmt.Sprintf(format, args...)}
	}
	i, p := a.info, a.v.Profile
	switch groups := count(i.PGs, "placement group"); {
	case !i.Formed:
		return is(admin.ProtectionUnknown, "The erasure profile is chosen when the cluster forms.")
	case i.Repair.Lost > 0:
		return is(admin.ProtectionLost, "%s cannot be rebuilt.", count(i.Repair.Lost, "shard"))
	case a.unreadable() > 0:
		return is(admin.ProtectionInsufficient, "%s", sentence(a.unreadableText()))
	case i.Redundancy.UnreadablePGs > 0:
		return is(admin.ProtectionInsufficient, "%d of %s cannot be read.", i.Redundancy.UnreadablePGs, groups)
	case i.Redundancy.DegradedPGs > 0:
		return is(admin.ProtectionReduced, "%d of %s lack shards.", i.Redundancy.DegradedPGs, groups)
	case i.Repair.Pending > 0:
		return is(admin.ProtectionReduced, "Repair is pending for %s.", count(i.Repair.Pending, "shard"))
	case !i.Repair.Known:
		return is(admin.ProtectionUnknown, "Some shards could not be counted.")
	case slices.ContainsFunc(i.Drives, func(d admin.DriveInfo) bool { return d.Unverified && !d.Unplaced }):
		return is(admin.ProtectionUnknown, "A drive is not verified yet, and may be an old copy.")
	case p.M == 0:
		return is(admin.ProtectionNone, "Losing a drive loses the objects on it.")
	case len(a.underprotected()) > 0:
		return is(admin.ProtectionReduced, "%s", sentence(a.underprotectedText(a.underprotected()[0])))
	case i.Health.Status == admin.HealthHealthy && i.Tolerance() != "":
		return is(admin.ProtectionFull, "%s", sentence(i.Tolerance()))
	}
	return is(admin.ProtectionFull, "Objects have %d data and %d parity shards.", p.K, p.M)
}
