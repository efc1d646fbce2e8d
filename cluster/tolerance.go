package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"objstore/erasure"
	"objstore/internal/base/plural"
	"objstore/internal/ident"
)

const unitRack = "rack"

// tolerance is how many failure domains of one kind may be down, whichever they are. Unlike Arithmetic, it is counted
// from the table, so it holds for any layout. During moves it may understate.
type tolerance struct {
	reads  map[erasure.Profile]int // with k shards left of every fully written blob
	writes int                     // with a write quorum in every PG of the default profile
	meta   int                     // with a majority of every group
	shards int                     // the most shards of one PG in one domain
	votes  int                     // the most votes of one group in one domain
}

// domainOf returns a drive's failure domain as a comparable value.
func domainOf(v *View, unit string, id ident.Drive) any {
	switch unit {
	case unitRack:
		return v.Nodes[v.Drives[id].Node].Rack
	case unitNode:
		return v.Drives[id].Node
	}
	return id
}

func toleranceOf(v *View, unit string) tolerance {
	t := tolerance{reads: map[erasure.Profile]int{}, writes: maxShards, meta: MaxReplicas}
	held, placed := map[any]int{}, map[any]int{}
	for p := range v.LivePGs() {
		clear(held)
		clear(placed)
		spare := int(p.Profile.M)
		for slot, id := range p.Drives {
			placed[domainOf(v, unit, id)]++
			t.shards = max(t.shards, placed[domainOf(v, unit, id)])
			holders := p.Holders(uint8(slot))
			if len(holders) > 1 && slices.ContainsFunc(holders, func(h ident.Drive) bool { return v.Drives[h].Failed() }) {
				spare-- // older blobs lack this shard until it is rebuilt
				continue
			}
			for j, h := range holders { // the shard is on any one of them
				domain := domainOf(v, unit, h)
				held[domain] += btoi(!slices.ContainsFunc(holders[:j], func(o ident.Drive) bool { return domainOf(v, unit, o) == domain }))
			}
		}
		if least, ok := t.reads[p.Profile]; !ok || mayLose(held, spare) < least {
			t.reads[p.Profile] = mayLose(held, spare)
		}
		if p.Profile == v.Profile {
			t.writes = min(t.writes, mayLose(placed, p.Profile.N()-p.Profile.WriteQuorum()))
		}
	}
	for _, g := range v.Groups {
		clear(held)
		for _, r := range g.Replicas {
			domain := domainOf(v, unit, r.Drive)
			held[domain] += btoi(!r.Learner)
			t.votes = max(t.votes, held[domain])
		}
		t.meta = min(t.meta, mayLose(held, (countVoters(g.Replicas)-1)/2))
	}
	return t
}

// mayLose returns how many of the domains, the largest first, hold no more than spare together.
func mayLose(held map[any]int, spare int) int {
	n := 0
	for _, size := range slices.Backward(slices.Sorted(maps.Values(held))) {
		spare -= size
		if spare < 0 {
			break
		}
		n++
	}
	return n
}

// serves returns how many domains may be down with everything readable, and with every bucket writable.
func (t tolerance) serves() (reads, writes int) {
	return min(t.meta, slices.Min(slices.Collect(maps.Values(t.reads)))), min(t.meta, t.writes)
}

// DescribeLayout says in sentences what the cluster survives. It is Describe for a layout that is still as regular as at
// formation. It also covers racks, shards that share a node, older profiles and unfinished moves.
func DescribeLayout(v *View) []string {
	a := ArithmeticOf(v)
	if !v.Formed {
		return Describe(a)
	}
	moves := 0
	for i := range v.PGs {
		moves += len(v.PGs[i].Moves)
	}
	takesData := func(d *Drive) bool { return d.Mode == ModeIn }
	nodes, unit := countNodes(v, takesData), a.Unit
	if nodes > 1 {
		unit = unitNode
	}
	t := toleranceOf(v, unit)
	lines := Describe(a)
	if unit != a.Unit || moves > 0 || len(t.reads) > 1 || t.shards > 1 || (t.votes > 1 && newMetaLayout(v).byDrive) {
		lines = describeTolerance(v, t, unit, moves)
	}
	if nodes > 1 && hasRacks(v) {
		lines = append(lines, describeRacks(v))
	} else if unlabelled := countNodes(v, func(d *Drive) bool { return takesData(d) && v.Nodes[d.Node].Rack == "" }); 0 < unlabelled && unlabelled < nodes {
		lines = append(lines, fmt.Sprintf("Racks are ignored because OBJ_RACK is not set on %s.", plural.Count(unlabelled, unitNode)))
	}
	return lines
}

func describeTolerance(v *View, t tolerance, unit string, moves int) []string {
	drives := toleranceOf(v, unitDrive)
	survives := func(p erasure.Profile) string {
		switch {
		case p.M == 0:
			return "have NO REDUNDANCY"
		case drives.reads[p] == 0:
			return "may not survive the loss of another drive"
		case unit == unitDrive:
			return "survive the loss of any " + plural.Count(drives.reads[p], unitDrive)
		case t.reads[p] == 0:
			return fmt.Sprintf("survive the loss of any %s, but not of every node", plural.Count(drives.reads[p], unitDrive))
		}
		return fmt.Sprintf("survive the loss of any %s or any %s", plural.Count(t.reads[p], unit), plural.Count(drives.reads[p], unitDrive))
	}
	lines := []string{fmt.Sprintf("Profile %s: fully written objects %s.", v.Profile, survives(v.Profile))}
	for _, p := range slices.SortedFunc(maps.Keys(t.reads), func(a, b erasure.Profile) int { return strings.Compare(a.String(), b.String()) }) {
		if p != v.Profile {
			lines = append(lines, fmt.Sprintf("Older profile %s: any objects that still have it %s.", p, survives(p)))
		}
	}
	if t.shards > 1 {
		lines = append(lines, fmt.Sprintf("Up to %d shards of an object share a node.", t.shards))
	}
	if moves > 0 {
		lines = append(lines, fmt.Sprintf("Unfinished moves: %d. These figures count the old and the new drive of each.", moves))
	}
	meta := fmt.Sprintf("any %s may be down or lost", plural.Count(t.meta, unit))
	if t.meta == 0 {
		meta = fmt.Sprintf("some groups depend on a single %s", unit)
	}
	return append(lines, "Metadata, small objects included: "+meta+".", "Overall, from a healthy state: "+describeService(v, t, unit))
}

func describeService(v *View, t tolerance, unit string) string {
	reads, writes := t.serves()
	part := func(n int, what string) string {
		if n == 0 {
			return fmt.Sprintf("with 1 %s down, some %s may fail", unit, what)
		}
		return fmt.Sprintf("with any %s down, all %s work", plural.Count(n, unit), what)
	}
	if writes == 0 {
		if down := describeDown(v, unit, withoutMetadata(v, unit)); down != "" {
			return down + ", all reads and writes fail."
		}
		if down := describeDown(v, unit, withoutWriteQuorum(v, unit)); down != "" {
			return part(reads, "reads") + "; " + down + ", " + allWritesFail + "."
		}
	}
	if reads == writes {
		return part(reads, "reads and writes") + "."
	}
	return part(reads, "reads") + "; " + part(writes, "writes") + "."
}

// describeRacks says what the cluster survives in terms of racks. Shards may survive more than
// metadata does, as in two racks. That costs space too, so it is stated.
func describeRacks(v *View) string {
	t := toleranceOf(v, unitRack)
	text := "Racks: " + describeService(v, t, unitRack)
	if reads, _ := t.serves(); t.reads[v.Profile] > reads {
		text += fmt.Sprintf(" The shards of profile %s survive the loss of any %s.",
			v.Profile, plural.Count(t.reads[v.Profile], unitRack))
	}
	return text
}
