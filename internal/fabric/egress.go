package fabric

import "slices"

// inUse returns a copy of a port with only the interfaces that carry traffic between nodes: that of the chosen GID, or
// all with a usable GID if none is chosen. The parent of a VLAN always has link-local GIDs, which objstore does not use.
func (h *Host) inUse(opt Options, d *Device, p *Port) *Port {
	used := *p
	if g, err := h.gid(opt, d, p); err == nil && g.Addr.IsValid() {
		used.Netdev = p.netdevsWith(func(other GID) bool { return other == g })
	} else {
		used.Netdev = p.netdevsWith(GID.Usable)
	}
	if len(used.Netdev) == 0 {
		return p
	}
	return &used
}

// netdevsWith returns the interfaces that own a matching GID.
func (p *Port) netdevsWith(match func(GID) bool) []*Netdev {
	return slices.DeleteFunc(slices.Clone(p.Netdev), func(n *Netdev) bool {
		return !slices.ContainsFunc(p.GIDs, func(g GID) bool { return g.Netdev == n.Name && match(g) })
	})
}

// classOn returns the lossless class that the checks of an interface are about. It prefers --dscp, then the port's
// override, then the configured marking, as long as that is lossless, and falls back to the automatic choice.
func (h *Host) classOn(opt Options, p *Port, n *Netdev) (Class, error) {
	candidates := []Marking{h.Settings.orDefault().Internode}
	if opt.DSCP >= 0 {
		candidates = []Marking{{opt.DSCP<<2 | ectBit, Auto}}
	} else if forced, ok := p.forcedClass(); ok {
		candidates = slices.Insert(candidates, 0, Marking{forced, candidates[0].ServiceLevel})
	}
	for _, m := range candidates {
		c, err := n.resolve(m.TrafficClass, m.ServiceLevel)
		prio, verdict := n.egress(c)
		if !m.explicit() || err != nil || verdict != Pass || prio == 0 || (opt.Priority > 0 && prio != opt.Priority) {
			continue
		}
		c.Priority = prio
		if n.Physical()[0].trust() == trustPCP {
			c.DSCP, c.Tagged = -1, true
		}
		return c, nil
	}
	return n.class()
}

// egress returns the priority on which packets of a class leave an interface. The verdict is Pass if all physical
// interfaces use that priority and have PFC on it, Unknown if the host does not show enough, and Fail otherwise.
func (n *Netdev) egress(c Class) (int, Verdict) {
	first := 0
	for i, p := range n.Physical() {
		prio, known := p.egressPriority(c, n.Tag())
		switch {
		case !known || p.DCB.Value.PFC == nil:
			return 0, Unknown
		case !p.hasPFC(prio), i > 0 && prio != first:
			return prio, Fail
		}
		first = prio
	}
	return first, Pass
}

// egressPriority returns the priority that a physical interface gives packets of a class. tag is nil without a VLAN.
func (n *Netdev) egressPriority(c Class, tag *VLAN) (prio int, known bool) {
	switch {
	case n.trust() == trustDSCP:
		// mlx5 and ice map a DSCP without an APP entry to DSCP/8 until an entry for it is deleted, which leaves no trace.
		mapped, _ := n.DCB.Value.DSCPs()
		to, listed := mapped[uint8(c.TrafficClass>>2)]
		return int(to), listed || !n.hasPFC(c.TrafficClass>>5)
	case n.profile().PriorityFromToS && tag != nil:
		return tag.Egress.Value[socketPriority(c.TrafficClass)], tag.Egress.OK()
	case n.profile().PriorityFromToS:
		return socketPriority(c.TrafficClass), true // sent with a priority tag, VLAN 0
	case tag != nil:
		return c.ServiceLevel & (priorities - 1), true
	}
	return 0, true
}

// socketPriority is the priority that Linux derives from a ToS byte (rt_tos2priority).
func socketPriority(tos int) int { return [...]int{0, 2, 6, 4}[tos>>3&3] }

func (n *Netdev) hasPFC(prio int) bool {
	pfc := n.DCB.Value.PFC
	return pfc != nil && slices.Contains(pfc.Priorities(), prio)
}

// profile returns the profile of a physical interface's driver.
func (n *Netdev) profile() *Profile { return profileOf(n.Driver.Value.Driver) }
