package fabric

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Address is an IPv4 address of an interface that is up and uses ARP, with the length of its prefix.
type Address struct {
	Netdev string
	Prefix netip.Prefix
}

// ARP holds the sysctls that apply to one interface, combined with those of "all" as the kernel does.
type ARP struct {
	Netdev   string `json:"netdev"`
	Ignore   int64  `json:"arp_ignore"`
	Announce int64  `json:"arp_announce"`
	Filter   int64  `json:"arp_filter"`
	RPFilter int64  `json:"rp_filter"`
}

// liveAddresses lists the addresses of this machine.
func liveAddresses() ([]Address, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var out []Address
	for _, i := range interfaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagBroadcast == 0 {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() {
				out = append(out, Address{i.Name, p})
			}
		}
	}
	return out, nil
}

// readSubnets fills Netdev.Subnet for the interfaces of all ports.
func (s System) readSubnets(h *Host) {
	if s.Addresses == nil {
		return
	}
	all := ask("addresses of the network interfaces", s.Addresses)
	for _, p := range h.ports() {
		for _, n := range p.Netdev {
			n.Subnet = then(all, func(all []Address) Reading[[]ARP] { return s.subnetOf(n.Name, all) })
		}
	}
}

// subnetOf reads the settings of an interface and of all others in its subnets. It returns none if
// the interface is alone there.
func (s System) subnetOf(name string, all []Address) Reading[[]ARP] {
	vrf := func(name string) string { return s.Root.Base("sys/class/net/" + name + "/master").Value }
	names := []string{name}
	for _, own := range all {
		if own.Netdev != name {
			continue
		}
		for _, a := range all {
			if a.Prefix.Contains(own.Prefix.Addr()) && !slices.Contains(names, a.Netdev) && vrf(a.Netdev) == vrf(name) {
				names = append(names, a.Netdev)
			}
		}
	}
	if len(names) == 1 {
		return measured[[]ARP](nil)
	}
	out := make([]ARP, len(names))
	for i, name := range names {
		a := &out[i]
		a.Netdev = name
		for _, setting := range []struct {
			file string
			to   *int64
		}{{"arp_ignore", &a.Ignore}, {"arp_announce", &a.Announce}, {"arp_filter", &a.Filter}, {"rp_filter", &a.RPFilter}} {
			for _, scope := range []string{"all", name} {
				v := s.Root.Int("proc/sys/net/ipv4/conf/" + scope + "/" + setting.file)
				if !v.OK() {
					return other[[]ARP](v)
				}
				*setting.to = max(*setting.to, v.Value)
			}
		}
	}
	return measured(out)
}

const (
	arpFix     = arpCommand + arpNote
	arpCommand = "sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2"
	arpNote    = "   # also in /etc/sysctl.d; or give each card its own subnet"
)

// checkARP judges interfaces that share a subnet. By default, Linux answers a request for any of its
// addresses on every interface (Documentation/networking/ip-sysctl.rst). IPv6 does not.
func checkARP(s *subject) answer {
	const want = "arp_ignore=1, arp_announce=2 and no strict rp_filter on interfaces that share a subnet"
	subnet := s.iface.Subnet
	if !subnet.OK() {
		if subnet.State == NotMeasured && len(s.host.portsWith(func(g GID) bool { return g.Addr.Is4() })) < 2 {
			return answer{} // an older agent, with one port
		}
		return unreadBut(subnet, want, "if two interfaces share a subnet (ip address), run: "+arpFix)
	}
	if len(subnet.Value) == 0 || s.profile.Soft {
		return answer{}
	}
	var names []string
	for _, a := range subnet.Value {
		names = append(names, a.Netdev)
	}
	shared := strings.Join(names, " and ") + " share a subnet"
	worst := pass(shared + ", and each answers only for its own address")
	for _, a := range subnet.Value {
		found := worst
		ownOnly := a.Ignore == 1 || a.Ignore == 2 || a.Ignore == 8
		switch {
		case !ownOnly && a.Filter == 0:
			found = say(Fail, fmt.Sprintf("%s, and %s has arp_ignore=%d", shared, a.Netdev, a.Ignore), want)
		case !ownOnly:
			found = say(Warn, shared+", and "+a.Netdev+" relies on arp_filter, which needs a routing rule for each source address", want)
		case a.Announce != 2:
			found = say(Warn, fmt.Sprintf("%s, and %s has arp_announce=%d", shared, a.Netdev, a.Announce), want)
		case a.RPFilter == 1:
			found = say(Warn, shared+", and "+a.Netdev+" has rp_filter=1, which needs a routing rule for each source address", want)
		}
		if found.verdict > worst.verdict {
			worst = found
		}
	}
	if slices.ContainsFunc(subnet.Value, func(a ARP) bool { return a.RPFilter == 1 }) {
		worst.fix = arpCommand + " net.ipv4.conf.all.rp_filter=2" + arpNote
	}
	return worst
}
