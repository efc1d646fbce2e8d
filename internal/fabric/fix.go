package fabric

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const rocePriority = 3 // the conventional priority for RoCE

// fill replaces the placeholders in a fix with this subject's values.
func (s *subject) fill(fix string) string {
	prio, dscp := s.wanted()
	class := dscp<<2 | ectBit
	if s.class.Tagged {
		class = s.class.TrafficClass
	}
	dev := "DEV"
	iface := "DEV"
	rdma := "DEVICE"
	port := "1"
	pci := "PCI"
	if s.iface != nil {
		iface, dev = s.iface.Name, s.iface.Physical()[0].Name
	} else if s.port != nil && len(s.port.Netdev) > 0 {
		iface, dev = s.port.Netdev[0].Name, s.port.Netdev[0].Physical()[0].Name
	}
	if s.phys != nil {
		dev = s.phys.Name
	}
	if s.dev != nil {
		rdma = s.dev.Name
		if s.dev.PCI.Address.OK() {
			pci = s.dev.PCI.Address.Value
		}
	}
	if s.port != nil {
		port = strconv.Itoa(s.port.Number)
	}
	return strings.NewReplacer("{dev}", dev, "{iface}", iface, "{rdma}", rdma, "{port}", port, "{pci}", pci, "{prio}", strconv.Itoa(prio),
		"{dscp}", strconv.Itoa(dscp), "{class}", strconv.Itoa(class), "{pages}", strconv.FormatUint(s.hugePagesToReserve(), 10)).Replace(fix)
}

// planned makes a check advise the interface's DCB plan when it warns or fails without a fix of its own.
func planned(check func(*subject) answer) func(*subject) answer {
	return func(s *subject) answer {
		a := check(s)
		if a.fix == "" && (a.verdict == Warn || a.verdict == Fail) {
			a.fix = s.plan().fix(s.iface)
		}
		return a
	}
}

func (s *subject) plan() *dcbPlan {
	prio, dscp := s.wanted()
	allPCP := !slices.ContainsFunc(s.iface.Physical(), func(n *Netdev) bool { return n.trust() != trustPCP || n.profile().PriorityFromToS })
	return &dcbPlan{prio: prio, dscp: dscp, keepPCP: (s.class.Tagged && s.class.Priority == prio) || (s.iface.Tag() != nil && allPCP)}
}

// wanted returns the priority and DSCP that a fix should set. The flags come first, then the host's own class.
func (s *subject) wanted() (prio, dscp int) {
	c := Class{Priority: rocePriority, DSCP: roceDSCP}
	if s.noClass == nil && s.class.Priority > 0 {
		c = s.class
	} else if s.iface != nil {
		c = s.iface.intendedClass()
	}
	if s.opt.Priority > 0 {
		c.Priority = s.opt.Priority
	}
	if s.opt.DSCP >= 0 {
		c.DSCP = s.opt.DSCP
	} else if c.DSCP < 0 {
		c.DSCP = roceDSCP
	}
	return c.Priority, c.DSCP
}

// intendedClass guesses the class of an interface that has none: that of a correct bond member, or else a priority that
// has PFC on the switch or on the host.
func (n *Netdev) intendedClass() Class {
	for _, p := range n.Physical() {
		if c, err := p.classOf(n.Tag()); err == nil {
			return c
		}
	}
	p, enabled := n.Physical()[0], uint8(0)
	if pfc := p.DCB.Value.PFC; pfc != nil {
		enabled = pfc.Enabled &^ 1
	}
	if peer := p.Switch.Value.PFC; peer != nil && *peer&enabled != 0 {
		enabled &= *peer
	} else if peer != nil && *peer > 1 {
		enabled = *peer &^ 1
	}
	c := Class{Priority: rocePriority, DSCP: roceDSCP}
	if enabled != 0 && enabled&(1<<rocePriority) == 0 {
		c.Priority = bitsOf(enabled)[0]
	}
	// Remapping DSCP 26 to another priority on the host alone would not move it on the switches.
	if dscps := p.dscpsOf(c.Priority); c.Priority != rocePriority && len(dscps) > 0 && !slices.Contains(dscps, roceDSCP) {
		c.DSCP = dscps[0]
	}
	return c
}

// raiseMTU returns the commands that give an interface at least this MTU. Lower interfaces come first, since they limit
// the MTU of a VLAN.
func (n *Netdev) raiseMTU(mtu int64) []string {
	var commands []string
	for _, lower := range n.Lower {
		commands = append(commands, lower.raiseMTU(mtu)...)
	}
	if n.MTU.Value < mtu {
		commands = append(commands, fmt.Sprintf("ip link set %s mtu %d", n.Name, mtu))
	}
	return commands
}
