package cluster

import (
	"fmt"
	"maps"
	"slices"

	"objstore/internal/ident"
)

// A tolerance of zero says only that some request can fail. That understates the usual case: at 8+4
// in three racks, no placement group keeps its write quorum without any one rack. This file finds the
// failure domains whose loss stops all requests of a kind, so that descriptions can say so.

// allWritesFail names the highest inline size. Smaller objects may need no shards.
const allWritesFail = "all writes above 8 KiB fail"

// neededByAll narrows a set of domains to those that hold more than spare of a group's drives. A
// nil set stands for all domains.
func neededByAll(v *View, unit string, domains map[any]bool, drives []ident.Drive, spare int) map[any]bool {
	held, needed := map[any]int{}, map[any]bool{}
	for _, id := range drives {
		domain := domainOf(v, unit, id)
		held[domain]++
		if held[domain] > spare && (domains == nil || domains[domain]) {
			needed[domain] = true
		}
	}
	return needed
}

// withoutWriteQuorum returns the domains that every placement group of the default profile needs for writes.
func withoutWriteQuorum(v *View, unit string) (domains map[any]bool) {
	for p := range v.LivePGs() {
		if p.Profile == v.Profile {
			domains = neededByAll(v, unit, domains, p.Drives, p.Profile.N()-p.Profile.WriteQuorum())
		}
	}
	return domains
}

// withoutMetadata returns the domains that every metadata group needs for its majority.
func withoutMetadata(v *View, unit string) (domains map[any]bool) {
	for _, g := range v.Groups {
		var voters []ident.Drive
		for _, r := range g.Replicas {
			if !r.Learner {
				voters = append(voters, r.Drive)
			}
		}
		domains = neededByAll(v, unit, domains, voters, (len(voters)-1)/2)
	}
	return domains
}

// describeDown returns "with 1 rack down", with an example unless the set has every domain that holds
// shards. It returns "" for an empty set.
func describeDown(v *View, unit string, domains map[any]bool) string {
	if len(domains) == 0 {
		return ""
	}
	text := fmt.Sprintf("with 1 %s down", unit)
	isOther := func(id ident.Drive) bool { return !domains[domainOf(v, unit, id)] }
	if !slices.ContainsFunc(v.PGs, func(p PG) bool { return slices.ContainsFunc(p.Drives, isOther) }) {
		return text
	}
	drives := slices.Sorted(maps.Keys(v.Drives))
	example := v.Drives[slices.DeleteFunc(drives, isOther)[0]]
	switch unit {
	case unitRack:
		return text + ", such as " + v.Nodes[example.Node].Rack
	case unitNode:
		return text + ", such as " + v.Nodes[example.Node].Name
	}
	return fmt.Sprintf("%s, such as drive %d", text, example.ID)
}
