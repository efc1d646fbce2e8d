package adapter

import (
	"net/netip"
	"slices"
	"testing"

	"objstore/internal/verbs"
)

func TestTheSourceGIDFollowsRouteThenSubnetThenFamily(t *testing.T) {
	var table []verbs.GIDEntry
	var subnets []netip.Prefix
	for _, text := range []string{"fe80::1/64", "10.1.0.1/24", "10.2.0.1/24", "fd00::1/64"} {
		p := netip.MustParsePrefix(text)
		subnets = append(subnets, p)
		for _, kind := range []verbs.GIDType{verbs.GIDTypeRoCEv1, verbs.GIDTypeRoCEv2} {
			table = append(table, verbs.GIDEntry{Index: len(table), GID: verbs.GIDFromAddr(p.Addr()), Type: kind})
		}
	}
	for _, c := range []struct {
		dest, from     string
		entries, index int
		match          Match
	}{
		{"10.1.0.9", "10.2.0.1", 8, 5, MatchRoute},
		{"10.2.0.9", "192.0.2.1", 8, 5, MatchSubnet},
		{"10.9.0.9", "192.0.2.1", 8, 3, MatchFamily},
		{"fd09::9", "fd09::1", 8, 7, MatchFamily},
		{"fd09::9", "fd09::1", 6, 0, MatchNone},
	} {
		r := Route{Dest: netip.MustParseAddr(c.dest), From: netip.MustParseAddr(c.from), Subnets: subnets}
		if e, match := r.Source(table[:c.entries], verbs.GIDTypeRoCEv2); e.Index != c.index || match != c.match {
			t.Errorf("%+v: got entry %v with match %d", c, e, match)
		}
	}
}

func TestRouteToAsksTheKernel(t *testing.T) {
	r := RouteTo(verbs.GIDFromAddr(netip.MustParseAddr("127.0.0.9")))
	if loopback := netip.MustParsePrefix("127.0.0.1/8"); r.From != loopback.Addr() || !slices.Contains(r.Subnets, loopback) {
		t.Errorf("%+v, expected the source and subnet %s", r, loopback)
	}
}
