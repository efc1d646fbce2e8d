package clientport

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

func gid(text string) verbs.GID { return verbs.GIDFromAddr(netip.MustParseAddr(text)) }

// hostWith builds Ethernet ports, each from a list of addresses with prefix lengths.
func hostWith(specs []string) (ports []Candidate, subnets []netip.Prefix) {
	for _, spec := range specs {
		c := Candidate{State: State{Port: verbs.Port{LinkLayer: verbs.LinkEthernet}}}
		for word := range strings.FieldsSeq(spec) {
			if word == "failed" {
				c.Err = ErrSelfTest
				continue
			}
			p := netip.MustParsePrefix(word)
			subnets = append(subnets, p)
			c.State.GIDs = append(c.State.GIDs, verbs.GIDEntry{GID: verbs.GIDFromAddr(p.Addr()), Type: verbs.GIDTypeRoCEv2})
		}
		ports = append(ports, c)
	}
	return ports, subnets
}

func TestTheBestPortsFollowTheRoute(t *testing.T) {
	for _, c := range []struct {
		name         string
		ports        []string
		client, from string
		want         []int
	}{
		{"second address of the second port", []string{"10.1.0.1/24", "10.2.0.1/24 10.3.0.1/24"}, "10.9.0.9", "10.3.0.1", []int{1}},
		{"two ports in the client's subnet", []string{"10.1.0.1/24", "10.2.0.1/24", "10.1.0.2/24"}, "10.1.0.9", "10.1.0.1", []int{0, 2}},
		{"only one port is known to have a gateway", []string{"10.1.0.1/24", "10.1.0.2/24"}, "10.9.0.9", "10.1.0.2", []int{1}},
		{"a wider subnet is another subnet", []string{"10.1.0.2/8", "10.1.0.1/24"}, "10.1.0.9", "10.1.0.1", []int{1}},
		{"the route's port has failed", []string{"10.1.0.1/24 failed", "10.2.0.1/24", "10.1.0.2/24"}, "10.1.0.9", "10.1.0.1", []int{2}},
		{"the route uses a front-end interface", []string{"10.1.0.1/24", "fd00::1/64", "10.2.0.1/24"}, "10.9.0.9", "192.0.2.1", []int{0, 2}},
		{"no address of the family", []string{"10.1.0.1/24"}, "fd00::9", "fd00::1", nil},
	} {
		ports, subnets := hostWith(c.ports)
		best := adapter.Route{Dest: netip.MustParseAddr(c.client), From: netip.MustParseAddr(c.from), Subnets: subnets}
		reach, _ := rate(ports, Dest{GID: gid(c.client)}, route{Route: best})
		var got []int
		for i, r := range reach {
			if r == slices.Max(reach) {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the best ports are %v, expected %v", c.name, got, c.want)
		}
	}
}

func TestEveryPortWithARouteIsRated(t *testing.T) {
	const main, own = 254, 102
	type routes = [2]*adapter.SourceRoute
	for _, c := range []struct {
		name, client string
		routes       routes
		want         []Reach
	}{
		{"two metrics", "10.50.0.9", routes{{Table: main, Bits: 16}, {Table: main, Bits: 16}}, []Reach{ReachBest, ReachBest}},
		{"a rule by source address", "10.50.0.9", routes{{Table: main, Bits: 16}, {Table: own}}, []Reach{ReachBest, ReachBest}},
		{"a less specific route", "10.50.0.9", routes{{Table: main, Bits: 16}, {Table: main}}, []Reach{ReachBest, ReachBackup}},
		{"routed rails", "10.50.0.9", routes{{Table: main, Bits: 16}, nil}, []Reach{ReachBest, ReachUnknown}},
		{"rails in subnets", "10.1.0.9", routes{{Table: main, Bits: 24}, nil}, []Reach{ReachBest, ReachUnknown}},
		{"a gateway between rails", "10.1.0.9", routes{{Table: main, Bits: 24}, {Table: own}}, []Reach{ReachBest, ReachBackup}},
	} {
		ports, subnets := hostWith([]string{"10.1.0.1/24", "10.2.0.1/24"})
		best := adapter.Route{Dest: netip.MustParseAddr(c.client), From: subnets[0].Addr(), Subnets: subnets}
		from := func(source netip.Addr) *adapter.SourceRoute { return c.routes[source.As4()[1]-1] }
		if got, err := rate(ports, Dest{GID: gid(c.client)}, route{best, from}); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v, expected %v", c.name, got, err, c.want)
		}
	}
}

func TestAnotherAddressFamilyIsUnreachableWhileAnyPortServes(t *testing.T) {
	for want, specs := range map[error][]string{
		ErrUnreachable: {"fd00::1/64", "failed"},
		ErrDown:        {"fd00::1/64 failed", "failed"},
	} {
		ports, _ := hostWith(specs)
		for i := range ports {
			if ports[i].Err != nil {
				ports[i].Err = errors.New("no link")
			}
		}
		to := Dest{GID: gid("10.1.0.9")}
		_, err := rate(ports, to, route{Route: adapter.Route{Dest: to.GID.Addr()}})
		if !errors.Is(err, want) || errors.Is(err, ErrDown) == errors.Is(err, ErrUnreachable) {
			t.Errorf("%q: %v, expected only %q", specs, err, want)
		}
	}
}

func TestAPortSendsFromTheAddressThatHasTheRoute(t *testing.T) {
	ports, subnets := hostWith([]string{"10.2.0.1/24 10.3.0.1/24 10.4.0.1/24"})
	routes := map[netip.Addr]*adapter.SourceRoute{subnets[1].Addr(): {Bits: 16}, subnets[2].Addr(): {}}
	r := route{adapter.Route{Dest: netip.MustParseAddr("10.50.0.9"), Subnets: subnets},
		func(source netip.Addr) *adapter.SourceRoute { return routes[source] }}
	if source, _, err := ports[0].State.source(Dest{GID: gid("10.50.0.9")}, r); err != nil || source.GID != gid("10.3.0.1") {
		t.Errorf("the source is %v, %v", source.GID, err)
	}
}

// The address guard does not apply to a client with a LID, so its GID may be anybody's IP address.
func TestAClientWithALIDNeverGetsAnEthernetPort(t *testing.T) {
	ports, _ := hostWith([]string{"10.1.0.1/24", "10.1.0.2/24 failed"})
	var r Router
	to := Dest{GID: gid("10.1.0.9"), LID: 7, Global: true}
	if i, err := r.Rate(ports, to); err == nil || errors.Is(err, ErrSelfTest) {
		t.Errorf("Rate = %v, %v; expected an error that is not about the Ethernet ports", i, err)
	}
	if source, err := r.Source(ports[0].State, to); err == nil {
		t.Errorf("Source = %v", source)
	}
}

func TestAnInfiniBandPortRefusesWhatItCannotAddress(t *testing.T) {
	ports := []Candidate{{State: State{Port: verbs.Port{LinkLayer: verbs.LinkInfiniBand, LID: 1, GRHRequired: true},
		GIDs: []verbs.GIDEntry{{GID: gid("fec0:0:0:1::1"), Type: verbs.GIDTypeIB}}}}}
	for want, to := range map[string]Dest{
		"requires a GRH":               {LID: 7},
		"not in the InfiniBand subnet": {LID: 7, GID: gid("fec0:0:0:2::7")},
		"no Ethernet port":             {GID: gid("fec0:0:0:1::7")},
	} {
		if _, err := new(Router).Rate(ports, to); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, expected %q", to, err, want)
		}
	}
}
