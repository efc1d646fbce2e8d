package fabric

import (
	"slices"
	"strings"
)

// A host can be lossless and still deliver packets to the wrong adapter. A queue pair lives on one
// RDMA device, and any other device drops its packets. That happens if a bond spans two cards, if
// two ports have one address, or if a port answers ARP requests for its neighbour's address.
// The invariant that these checks protect: every packet for an address reaches one RDMA device.

const subnetPerCard = "give each card its own interface and subnet, and list them all in OBJ_RDMA_DEVICES and OBJ_S3_RDMA_DEVICES"

// linkChecks are the part of layer 1 that is about several ports.
func linkChecks() []Check {
	return []Check{
		{ID: "port.bond", Layer: L1, Reads: "bonding/mode, xmit_hash_policy and ad_num_ports, and the RDMA device of each member",
			Rule: "PASS when one RDMA device spreads queue pairs over all members; WARN when it would use a single link; FAIL when the adapter cannot offload the bond",
			Why:  "RoCE bypasses the bonding driver, so packets that reach a member without the queue pair are dropped",
			Fix:  subnetPerCard, link: checkBondOffload,

			WhyWarn: "RoCE cannot use all links of this bond"},
		{ID: "port.address", Layer: L1, Reads: "ports/P/gids of all devices",
			Rule: "FAIL when one interface gives its address to several RDMA ports; WARN when several interfaces have one address",
			Why:  "packets for this address may reach a device that does not have the queue pair, and are dropped there",
			Fix:  subnetPerCard, link: checkAddress},
		{ID: "port.arp", Layer: L1, Reads: "/proc/sys/net/ipv4/conf of interfaces that share a subnet",
			Rule: "PASS with arp_ignore=1, arp_announce=2 and no strict rp_filter; FAIL without arp_ignore; WARN without the others",
			Why:  "peers may learn another interface's MAC address, or none, for this address, and their RoCE packets are then lost",
			Fix:  arpFix, link: checkARP},
	}
}

// judgeLinks runs the checks of every interface that carries RDMA, between nodes or to clients.
func judgeLinks(out []Result, table []Check, h *Host, opt Options) []Result {
	seen := map[string]bool{}
	judge := func(d *Device, p *Port, netdevs []*Netdev, between bool) {
		for _, n := range netdevs {
			if seen[n.Name] {
				continue
			}
			seen[n.Name] = true
			s := subject{opt: opt, host: h, dev: d, port: p, iface: n, profile: profileOf(d.Driver.Value)}
			s.class, s.noClass = h.classOn(opt, p, n)
			// A lossy front-end port that nobody named must not stop RDMA between nodes.
			frontEnd := !between && s.noClass != nil && len(h.Settings.orDefault().S3Devices) == 0
			first := len(out)
			out = s.run(out, table, n.Name, func(c *Check) func(*subject) answer { return c.link })
			for i := first; frontEnd && i < len(out); i++ {
				if out[i].Verdict == Fail {
					out[i].Verdict = Warn
					out[i].Fix = "leave " + n.Name + " out of OBJ_S3_RDMA_DEVICES, or " + out[i].Fix
				}
			}
		}
	}
	for d, p := range h.ports() {
		if h.uses(opt, d, p) && !p.IsInfiniBand() && !h.spare(opt, p) {
			judge(d, p, h.inUse(opt, d, p).Netdev, true)
		}
	}
	for d, p := range h.ports() {
		judge(d, p, h.s3Netdevs(opt, d, p), false)
	}
	return out
}

// portsWith names the ports that have a usable GID that matches.
func (h *Host) portsWith(match func(GID) bool) []string {
	var names []string
	for d, p := range h.ports() {
		if slices.ContainsFunc(p.GIDs, func(g GID) bool { return g.Usable() && match(g) }) {
			names = append(names, portName(d, p))
		}
	}
	return names
}

func checkAddress(s *subject) answer {
	const want = "each address on one RDMA port"
	for _, own := range s.port.GIDs {
		if !own.Usable() || own.Netdev != s.iface.Name {
			continue
		}
		all := s.host.portsWith(func(g GID) bool { return g.Addr == own.Addr })
		same := s.host.portsWith(func(g GID) bool { return g.Addr == own.Addr && g.Netdev == own.Netdev })
		read := own.Addr.String() + " is on " + strings.Join(all, " and ")
		switch {
		case len(same) > 1 && s.iface.bond() == nil && !s.profile.Soft: // a team or a bridge; port.bond reports a bond
			return say(Fail, read, want)
		case len(all) > len(same): // this works if the networks are separate
			return say(Warn, read, want)
		}
	}
	return answer{}
}
