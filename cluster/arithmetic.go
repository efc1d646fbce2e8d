package cluster

import (
	"fmt"

	"objstore/erasure"
	"objstore/internal/base/plural"
	"objstore/internal/format"
)

// Arithmetic is what a layout can lose. Counts are of failure domains that are down, whichever they are.
type Arithmetic struct {
	Unit    string // "node" or "drive"
	Domains int
	Profile erasure.Profile
	RF      int // replicas of a metadata group
	Voters  int // of group 0
}

// ArithmeticOf returns the arithmetic of a view: of what is fixed once it is formed, of what would be fixed now before.
// While groups are growing after an upgrade, the smallest group counts.
func ArithmeticOf(v *View) Arithmetic {
	domains, unit := planDomains(v)
	a := Arithmetic{Unit: unit, Domains: len(domains), Profile: erasure.DefaultProfile(len(domains))}
	if v.Formed {
		a.Unit, a.Domains, a.Profile = domainUnit(v), formedDomains(v), v.Profile
	}
	want := groupSize(v.Format, a.Domains, min(a.Domains, memberNodes(v)), a.Profile)
	a.RF, a.Voters = want, want
	if !v.Formed {
		return a
	}
	// A group with fewer voters than it had at the oldest level has a fault, which is reported elsewhere.
	least := min(ReplicationFactorAt(format.Oldest, a.Domains, a.Profile), newMetaLayout(v).voters)
	for id, g := range v.Groups {
		if voters := max(countVoters(g.Replicas), least); id == 0 {
			a.Voters = min(a.Voters, voters)
		} else {
			a.RF = min(a.RF, voters)
		}
	}
	return a
}

// formedDomains counts the failure domains that the placement-group table uses.
func formedDomains(v *View) int {
	seen := map[uint64]bool{}
	unit := domainUnit(v)
	for i := range v.PGs {
		for _, id := range v.PGs[i].Drives {
			if d := v.Drives[id]; d != nil && unit == unitNode {
				seen[uint64(d.Node)] = true
			} else {
				seen[uint64(id)] = true
			}
		}
	}
	return len(seen)
}

// ReadDown is how many domains may be down, whichever, with k shards of every fully written blob left.
func (a Arithmetic) ReadDown() int { return int(a.Profile.M) }

// WriteDown is how many domains may be down, whichever, with enough shards of every placement group left to acknowledge
// a write: n − (k + ⌈m/2⌉).
func (a Arithmetic) WriteDown() int { return a.Profile.N() - a.Profile.WriteQuorum() }

// MetaDown is how many domains may be down, whichever, with a majority of every metadata group left.
func (a Arithmetic) MetaDown() int { return (a.RF - 1) / 2 }

// Group0Down is how many domains may be down, whichever, with a majority of group 0 left.
func (a Arithmetic) Group0Down() int { return (a.Voters - 1) / 2 }

// ServeReads is how many domains may be down, whichever, with everything readable: shards, metadata and group 0, which says
// where they are, are all needed.
func (a Arithmetic) ServeReads() int { return min(a.ReadDown(), a.MetaDown(), a.Group0Down()) }

// ServeWrites is how many domains may be down, whichever, with every bucket writable.
func (a Arithmetic) ServeWrites() int { return min(a.WriteDown(), a.MetaDown(), a.Group0Down()) }

// EarlyLoss is how many further losses an object survives that was acknowledged with the write quorum only:
// m − (n − acknowledged).
func (a Arithmetic) EarlyLoss() int { return int(a.Profile.M) - a.WriteDown() }

// Describe says in sentences what the layout survives, data and metadata apart.
func Describe(a Arithmetic) []string {
	u, p := a.Unit, a.Profile
	if p.M == 0 {
		return []string{
			fmt.Sprintf("Profile %s on %s: NO REDUNDANCY. The loss of %s loses the objects on it.", p, plural.Count(a.Domains, u), oneOf(a.Domains, u)),
			fmt.Sprintf("Metadata has %s: %s.", plural.Count(a.RF, "replica"), downs(a.MetaDown(), a.Domains, u, "may be down with every bucket served")),
		}
	}
	lines := []string{
		fmt.Sprintf("Profile %s on %s: each object is %d data and %d parity shards on %d different %ss.", p, plural.Count(a.Domains, u), p.K, p.M, p.N(), u),
		fmt.Sprintf("Data: the shards of a fully written object survive the loss of any %s; a write needs %d of its %d shards, so %s.",
			plural.Count(a.ReadDown(), u), p.WriteQuorum(), p.N(), downs(a.WriteDown(), p.N(), u, "of a placement group may be down during writes")),
	}
	if a.WriteDown() > 0 {
		lines = append(lines, fmt.Sprintf("Before repair, an object acknowledged with only %d shards survives the loss of any %s.",
			p.WriteQuorum(), plural.Count(a.EarlyLoss(), u)))
	}
	lines = append(lines, fmt.Sprintf("Metadata, small objects included: %s per group; %d must be up to serve its buckets, so %s.",
		plural.Count(a.RF, "replica"), a.RF/2+1, downs(a.MetaDown(), a.RF, u, "of a group may be down or lost")))
	return append(lines, together(a))
}

// together is the sentence about the whole: what is served needs shards and metadata.
func together(a Arithmetic) string {
	more := fmt.Sprintf(". With more down, buckets may be unavailable. "+
		"Permanently losing %d of a group's %d replicas requires objstore recover, so keep the surviving drives", a.MetaDown()+1, a.RF)
	r, w, u := a.ServeReads(), a.ServeWrites(), a.Unit
	noWrites := a.WriteDown() == 0 && a.Domains == a.Profile.N() // Every placement group needs every domain.
	outage := "some objects can be neither read nor written"
	if a.RF == a.Domains { // Every metadata group has a replica in every domain.
		outage = "all reads and writes fail"
	} else if noWrites {
		outage = "some reads and " + allWritesFail
	}
	switch {
	case r == 0 && a.ReadDown() == 0:
		return fmt.Sprintf("Overall, from a healthy state: with any %s down, %s until it returns.", u, outage)
	case r == 0:
		return fmt.Sprintf("Overall, from a healthy state: with any %s down, %s until it returns. Losing it permanently loses no data: "+
			"the other %s has a full copy and resumes when restarted with --forsake (objstore server --help).", u, outage, u)
	case noWrites:
		return fmt.Sprintf("Overall, from a healthy state: with any %s down, all reads work, but %s%s.", plural.Count(r, u), allWritesFail, more)
	case w == 0:
		return fmt.Sprintf("Overall, from a healthy state: with any %s down, all reads work, but some placement groups accept no writes%s.", plural.Count(r, u), more)
	case r == w:
		return fmt.Sprintf("Overall, from a healthy state: with any %s down, all reads and writes work%s.", plural.Count(r, u), more)
	default:
		return fmt.Sprintf("Overall, from a healthy state: with any %s down, all reads work; with any %s down, all writes work%s.", plural.Count(r, u), plural.Count(w, u), more)
	}
}

func oneOf(n int, unit string) string {
	if n == 1 {
		return "the " + unit
	}
	return "any " + unit
}

// downs says how many of total may be down.
func downs(n, total int, unit, may string) string {
	switch {
	case n > 0:
		return fmt.Sprintf("any %s %s", plural.Count(n, unit), may)
	case total == 1:
		return fmt.Sprintf("the %s must be up", unit)
	case total == 2:
		return fmt.Sprintf("both %ss must be up", unit)
	}
	return fmt.Sprintf("all %d %ss must be up", total, unit)
}
