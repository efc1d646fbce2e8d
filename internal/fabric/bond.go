package fabric

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/verbs/bond"
)

// Bond is how a bond chooses among its members. All readings are NotMeasured from older agents.
type Bond struct {
	Mode       Reading[string] `json:"mode"`        // "802.3ad"
	HashPolicy Reading[string] `json:"hash_policy"` // "layer3+4"
	Aggregated Reading[int64]  `json:"aggregated"`  // 802.3ad: members of the active aggregator
}

// readBond reads a bonding folder. Its files hold a name and a number, such as "802.3ad 4".
func (s System) readBond(dir string) Bond {
	name := func(text string) Reading[string] {
		word, _, _ := strings.Cut(text, " ")
		return measured(word)
	}
	return Bond{Mode: then(s.Root.Text(dir+"/mode"), name), HashPolicy: then(s.Root.Text(dir+"/xmit_hash_policy"), name),
		Aggregated: s.Root.Int(dir + "/ad_num_ports")}
}

// bond returns the interface itself if it is a bond, or the bond below a VLAN, or nil.
func (n *Netdev) bond() *Netdev {
	switch {
	case n.Kind == KindBond:
		return n
	case len(n.Lower) == 1:
		return n.Lower[0].bond()
	}
	return nil
}

// lineMbps is what an interface can send, or 0 if that is unknown. A bond's speed leaves out the
// members that are down, on standby or outside the active aggregator.
func (n *Netdev) lineMbps() int64 {
	if b := n.bond(); b != nil && b.Speed.Value > 0 {
		return b.Speed.Value
	}
	var sum int64
	for _, phys := range n.Physical() {
		sum += max(phys.Speed.Value, 0)
	}
	return sum
}

// rate is the port's rate as text. The port of a hardware bond reports only one member's.
func (p *Port) rate() Reading[string] {
	if p.BondMbps > 0 {
		return measured(fmt.Sprintf("%g Gb/sec (bond)", float64(p.BondMbps)/1000))
	}
	return p.Rate
}

const (
	wantOffload  = "one RDMA device for all members, which are the ports of one card"
	wantAllLinks = "802.3ad or balance-xor with xmit_hash_policy layer3+4, and all members in use"

	// mlx5 reads the mode and the hash policy when a member joins.
	recreateBond = "create %s again with mode 802.3ad and xmit_hash_policy layer3+4, and LACP on the switch; or " + subnetPerCard
	splitBond    = "take %s apart, " + subnetPerCard
)

func bondFinding(v Verdict, b *Netdev, read, want, fix string) answer {
	return answer{verdict: v, read: b.Name + " " + read, want: want, fix: fmt.Sprintf(fix, b.Name)}
}

func checkBondOffload(s *subject) answer {
	b := s.iface.bond()
	if b == nil || s.profile.Soft { // Soft-RoCE sends through the bonding driver
		return answer{}
	}
	if len(b.Physical()) == 1 {
		return bondFinding(Warn, b, "has one member", wantAllLinks, "add the card's other port to %s, or use the interface without a bond")
	}
	mode := b.Bond.Mode
	if mode.OK() && mode.Value != bond.ActiveBackup && !bond.Hashes(mode.Value) {
		return bondFinding(Fail, b, "has the mode "+mode.Value+", which adapters do not offload", "802.3ad, balance-xor or active-backup",
			recreateBond)
	}
	if a := s.judgeMembers(b); a.verdict != 0 {
		return a
	}
	return judgeSpread(b)
}

// judgeMembers finds a bond whose members do not share one RDMA device.
func (s *subject) judgeMembers(b *Netdev) answer {
	// The kernel gives a bond's addresses to the RDMA port of every member, but only to the active one in active-backup.
	ports := s.host.portsWith(func(g GID) bool { return g.Netdev == s.iface.Name })
	standby, oneCard := false, true
	var without, unknown []string
	for _, member := range b.Physical() {
		bus := member.Driver.Value.Bus
		own := slices.IndexFunc(s.host.Device, func(d *Device) bool { return bus != "" && d.PCI.Address.Value == bus })
		covered := bond.Covers(s.dev.Name, s.dev.PCI.Address.Value, bus)
		oneCard = oneCard && covered
		switch {
		case !member.Driver.OK() || !s.dev.PCI.Address.OK():
			unknown = append(unknown, member.Name)
		case own >= 0:
			standby = standby || s.host.Device[own] != s.dev
		case !covered:
			without = append(without, member.Name)
		}
	}
	fix := splitBond
	if oneCard {
		fix = "the driver did not offload %s: put all ports of the card into it, turn SR-IOV off on them, and look at: dmesg | grep -i lag; or " + subnetPerCard
	}
	switch {
	case len(ports) > 1:
		return bondFinding(Fail, b, "spreads traffic over "+strings.Join(ports, " and "), wantOffload, fix)
	case len(without) > 0:
		return bondFinding(Fail, b, "has members without RDMA: "+strings.Join(without, ", "), wantOffload, splitBond)
	case standby && !b.Bond.Mode.OK():
		return unreadBut(b.Bond.Mode, wantOffload, "look at: cat /proc/net/bonding/"+b.Name)
	case standby && b.Bond.Mode.Value == bond.ActiveBackup:
		return bondFinding(Warn, b, "uses only "+s.dev.Name+"; a failover moves its address to another RDMA device, which a node uses only after a restart",
			wantOffload, fix)
	case standby:
		return bondFinding(Fail, b, "spreads traffic over several RDMA devices", wantOffload, fix)
	case len(unknown) > 0:
		a := say(Unknown, "the PCI address of "+strings.Join(unknown, ", ")+" could not be compared with that of "+s.dev.Name, wantOffload)
		a.fix = "look at: rdma link show; an offloaded bond has one device, such as mlx5_bond_0"
		return a
	}
	return answer{}
}

// judgeSpread finds an offloaded bond that leaves links idle.
func judgeSpread(b *Netdev) answer {
	mode := b.Bond.Mode
	policy := b.Bond.HashPolicy
	aggregated := b.Bond.Aggregated
	look := "look at: cat /proc/net/bonding/" + b.Name
	up := int64(0) // qos.bond reports the others
	for _, member := range b.Physical() {
		if member.State.Value == "up" {
			up++
		}
	}
	const fixLACP = "put the switch ports of %s into one LACP port channel (MLAG if there are two switches), at the same speed"
	switch lacp := mode.Value == bond.LACP; {
	case !mode.OK():
		return unreadBut(mode, wantAllLinks, look)
	case mode.Value == bond.ActiveBackup:
		return bondFinding(Warn, b, "is active-backup, so it uses one link at a time", wantAllLinks, recreateBond)
	case lacp && !aggregated.OK():
		return unreadBut(aggregated, wantAllLinks, look)
	case lacp && aggregated.Value <= 0:
		return bondFinding(Fail, b, "has no active aggregator", wantAllLinks, fixLACP)
	case lacp && aggregated.Value < up:
		return bondFinding(Warn, b, fmt.Sprintf("aggregates %d of %d links", aggregated.Value, up), wantAllLinks, fixLACP)
	case !policy.OK():
		return unreadBut(policy, wantAllLinks, look)
	case !strings.HasSuffix(policy.Value, "3+4"):
		// Queue pairs differ only in their UDP source port. Where mlx5 selects ports by hash, it
		// follows the bond's policy (lag/port_sel.c, set_tt_map).
		return bondFinding(Warn, b, "hashes by "+policy.Value+", so all traffic to one host may take one link", wantAllLinks, recreateBond)
	}
	return pass(fmt.Sprintf("%s is %s with %s, on one RDMA device", b.Name, mode.Value, policy.Value))
}
