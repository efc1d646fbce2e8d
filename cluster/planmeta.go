package cluster

import (
	"slices"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
)

// ReplicationFactorAt returns how many voters a Raft group has at a cluster format level, if the
// failure domains are nodes. From level 5 on, that is 7 with eight or more domains and m ≥ 3. It is 5
// with five or more domains and m ≥ 2 (m ≥ 3 at level 1). Otherwise it is 3, but never more than
// there are domains.
func ReplicationFactorAt(level uint32, domains int, p erasure.Profile) int {
	return groupSize(level, domains, domains, p)
}

// groupSize is ReplicationFactorAt for failure domains that may be drives, on this many nodes. Seven
// voters never share a node, and leave one node spare to replace a voter.
func groupSize(level uint32, domains, nodes int, p erasure.Profile) int {
	if nodes > maxVoters && p.M >= 3 && level >= format.SevenReplicas {
		return maxVoters
	}
	if domains >= 5 && (p.M >= 3 || p.M == 2 && level >= format.FiveReplicas) {
		return 5
	}
	return min(3, domains)
}

// nodeVoters returns how many voters group 0 should have before formation.
func nodeVoters(v *View) int {
	nodes := memberNodes(v)
	return ReplicationFactorAt(v.Format, nodes, erasure.DefaultProfile(nodes))
}

// planGroups lays out metadata groups 1..count: replicas on distinct domains, spread evenly over domains and, within
// one, over drives; first leaders (Replicas[0]) spread evenly, too.
func planGroups(domains []domain, count, rf int, r rng) []Group {
	quota := quotas(ones(len(domains)), count*rf, count)
	inner := make([][]int, len(domains))
	for i, d := range domains {
		inner[i] = quotas(ones(len(d.drives)), quota[i], quota[i])
	}
	leads := make([]int, len(domains))
	groups := make([]Group, count)
	for g := range groups {
		picked := draw(quota, count-g, rf, &r)
		r.shuffle(len(picked), func(i, j int) { picked[i], picked[j] = picked[j], picked[i] })
		slices.SortStableFunc(picked, func(a, b int) int { return leads[a] - leads[b] })
		leads[picked[0]]++
		replicas := make([]Replica, 0, rf)
		for _, di := range picked {
			replicas = append(replicas, replicaOn(domains[di].drives[draw1(inner[di], &r)]))
		}
		groups[g] = Group{ID: ident.Group(g + 1), Replicas: replicas, Founders: replicas}
	}
	return groups
}

// replicaOn is a new voter on the drive.
func replicaOn(d *Drive) Replica {
	return Replica{ID: d.nextReplicaID(), Node: d.Node, Drive: d.ID}
}

func ones(n int) []uint64 {
	w := make([]uint64, n)
	for i := range w {
		w[i] = 1
	}
	return w
}
