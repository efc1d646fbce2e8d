package condition

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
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
			p.State = cluster.PGRetired
			p.Drives = nil
			p.Moves = nil
		}
	}
	return &after
}

// Weaker reports whether profile p survives the loss of fewer drives or nodes than q, once the shards
// are spread evenly. On four nodes, 6+2 is weaker than 2+2, because each node has two of its shards.
func Weaker(v *cluster.View, p, q erasure.Profile) bool {
	nodes := max(len(dataNodes(v)), 1)
	mayLose := func(p erasure.Profile) int { return int(p.M) / ((p.N() + nodes - 1) / nodes) }
	return p.M < q.M || mayLose(p) < mayLose(q)
}

// WeakProfiles returns the older profiles that are weaker than the default, the weakest first.
func WeakProfiles(v *cluster.View) []erasure.Profile {
	older := slices.SortedFunc(maps.Keys(OlderProfiles(v)), func(p, q erasure.Profile) int {
		return cmp.Or(cmp.Compare(p.M, q.M), cmp.Compare(q.K, p.K))
	})
	return slices.DeleteFunc(older, func(p erasure.Profile) bool { return !Weaker(v, p, v.Profile) })
}

// widestProfile returns the profile with the most shards. The default wins a tie.
func widestProfile(v *cluster.View) erasure.Profile {
	widest := v.Profile
	for p := range v.LivePGs() {
		if p.Profile.N() > widest.N() {
			widest = p.Profile
		}
	}
	return widest
}

// Dispensable returns those of the empty profiles that the cluster retires by itself when moves lack
// failure domains: the ones that need more domains, or more metadata replicas, than the default.
func Dispensable(v *cluster.View, empty []erasure.Profile) []erasure.Profile {
	return slices.DeleteFunc(slices.Clone(empty), func(p erasure.Profile) bool {
		return (p.N() <= v.Profile.N() && p.M <= v.Profile.M) || CheckRetire(v, p) != nil
	})
}

// WithEmpty returns the cluster with another Input.Empty.
func (c *Cluster) WithEmpty(profiles []erasure.Profile) *Cluster {
	with := *c
	with.in.Empty = profiles
	return &with
}

// usedPGs returns the placement groups that may hold data. The loss of the others harms no object.
func (c *Cluster) usedPGs() iter.Seq[*cluster.PG] {
	return func(yield func(*cluster.PG) bool) {
		for p := range c.v.LivePGs() {
			if !slices.Contains(c.in.Empty, p.Profile) && !yield(p) {
				return
			}
		}
	}
}

// dataNodes returns the nodes that are meant to hold shards, whether or not they work now.
func dataNodes(v *cluster.View) map[ident.Node]bool {
	nodes := map[ident.Node]bool{}
	for _, d := range v.Drives {
		if d.State != cluster.DriveRemoved && d.Mode == cluster.ModeIn {
			nodes[d.Node] = true
		}
	}
	return nodes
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
	return nil
}

// RetireCommand returns the command that retires a profile and follows the work.
func RetireCommand(p erasure.Profile) string {
	return "objstore admin profile retire " + p.String() + " --wait"
}

// retireCommand is RetireCommand, or "" if that would be refused.
func (c *Cluster) retireCommand(p erasure.Profile) string {
	if !c.movable() || CheckRetire(c.v, p) != nil {
		return ""
	}
	return RetireCommand(p)
}
