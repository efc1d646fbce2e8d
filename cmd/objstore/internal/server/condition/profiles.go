package condition

import (
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
)

// OlderProfiles returns the placement groups of each profile that is neither the default nor retired.
func OlderProfiles(v *cluster.View) map[erasure.Profile][]ident.PG {
	older := map[erasure.Profile][]ident.PG{}
	for p := range v.LivePGs() {
		if p.Profile != v.Profile {
			older[p.Profile] = append(older[p.Profile], p.ID)
		}
	}
	return older
}

// AfterRetiring returns the map as it would be with the profiles retired.
func AfterRetiring(v *cluster.View, profiles ...erasure.Profile) *cluster.View {
	if len(profiles) == 0 {
		return v
	}
	after := *v
	after.PGs = slices.Clone(v.PGs)
	for p := range after.LivePGs() {
		if slices.Contains(profiles, p.Profile) {
			p.State, p.Drives, p.Moves = cluster.PGRetired, nil, nil
		}
	}
	return &after
}

// Weaker reports whether profile p survives the loss of fewer drives or nodes than q, once the shards
// are spread evenly. On four nodes, 6+2 is weaker than 2+2, because each node has two of its shards.
func Weaker(v *cluster.View, p, q erasure.Profile) bool {
	nodes := max(dataNodes(v), 1)
	mayLose := func(p erasure.Profile) int { return int(p.M) / ((p.N() + nodes - 1) / nodes) }
	return p.M < q.M || mayLose(p) < mayLose(q)
}

// dataNodes counts the nodes that are meant to hold shards, whether or not they work now.
func dataNodes(v *cluster.View) int {
	nodes := map[ident.Node]bool{}
	for _, d := range v.Drives {
		if d.State != cluster.DriveRemoved && d.Mode == cluster.ModeIn {
			nodes[d.Node] = true
		}
	}
	return len(nodes)
}

// CheckRetire reports why a profile cannot be retired. One that is already retired passes.
func CheckRetire(v *cluster.View, p erasure.Profile) error {
	switch {
	case p == v.Profile:
		return refusef("cannot retire profile %s: new objects use it. First choose another: objstore admin profile set K+M", p)
	case !slices.ContainsFunc(v.PGs, func(pg cluster.PG) bool { return pg.Profile == p }):
		return refusef("the cluster has no profile %s. To list its profiles, run: objstore admin profile", p)
	case v.Recovering():
		return refusef("cannot retire profile %s while a disaster recovery is open. First run: objstore admin recovery finish", p)
	}
	if err := v.Require(format.Reencoding, "retiring a profile"); err != nil {
		return refusef("%w", err)
	}
	return nil
}

// RetireCommand returns the command that retires a profile and follows the work.
func RetireCommand(p erasure.Profile) string {
	return "objstore admin profile retire " + p.String() + " --wait"
}
