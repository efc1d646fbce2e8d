package fabric

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"objstore/internal/oerr"
)

const (
	roceDSCP = 26   // what adapters and switches are configured for where nobody chose otherwise
	ectBit   = 0x02 // ECT(0): switches mark packets instead of dropping them where ECN is on
)

// Class is the host's lossless class: where its RoCE v2 packets have to be marked to land.
type Class struct {
	Priority     int  `json:"priority"`      // 0 to 7: with PFC
	DSCP         int  `json:"dscp"`          // 0 to 63; -1 where the host trusts PCP and the VLAN tag decides
	TrafficClass int  `json:"traffic_class"` // of a queue pair's address: DSCP<<2 and ECT(0); 0 where DSCP is -1
	ServiceLevel int  `json:"service_level"` // of a queue pair's address: PCP of a tagged packet
	Tagged       bool `json:"tagged"`        // PCP decides
}

// LosslessClass finds the lossless class of a network interface of this machine, its VLAN's or bond's lower interfaces
// included. It needs no privilege. Errors: NotImplemented where the driver does
// not serve dcbnl, so that the operator has to name a class; InvalidArgument where the host has no lossless class or it is
// ambiguous; Unavailable where it could not be read.
func LosslessClass(ctx context.Context, iface string) (Class, error) {
	return Live().LosslessClass(ctx, iface)
}

// LosslessClass is the same for a machine that is described otherwise.
func (s System) LosslessClass(ctx context.Context, iface string) (Class, error) {
	if iface == "" {
		return Class{}, oerr.Errorf("fabric.LosslessClass", oerr.Unavailable, "read an empty name, expected that of a network interface")
	}
	return s.ResolveClass(ctx, iface, Auto, Auto)
}

// class is the class of an interface. Slaves of a bond have to agree, since any of them may carry a packet.
func (n *Netdev) class() (Class, error) {
	const op = "fabric.LosslessClass"
	var first Class
	phys := n.Physical()
	for i, p := range phys {
		c, err := p.classOf(n.Tag())
		if err != nil {
			return Class{}, oerr.Wrap(op, err)
		}
		if i == 0 {
			first = c
		} else if c != first {
			return Class{}, oerr.Errorf(op, oerr.InvalidArgument,
				"%s has priority %d, %s has priority %d (DSCP %d and %d), expected the same on all slaves of a bond: set %s as %s is",
				phys[0].Name, first.Priority, p.Name, c.Priority, first.DSCP, c.DSCP, p.Name, phys[0].Name)
		}
	}
	return first, nil
}

// classOf is the class of one physical interface, for traffic with this tag (nil: untagged).
func (n *Netdev) classOf(tag *VLAN) (Class, error) {
	const op = "dcb"
	bad := func(format string, args ...any) (Class, error) {
		return Class{}, oerr.Errorf(op, oerr.InvalidArgument, "%s: %s", n.Name, fmt.Sprintf(format, args...))
	}
	switch {
	case n.DCB.State == Unsupported || n.DCB.State == Absent:
		return Class{}, oerr.Errorf(op, oerr.NotImplemented,
			"%s: the driver does not show DCB state (%s): set the traffic class explicitly, such as 106 for DSCP 26", n.Name, n.DCB.Reason())
	case !n.DCB.OK():
		return Class{}, oerr.Errorf(op, oerr.Unavailable, "%s: DCB state could not be read: %s", n.Name, n.DCB.Reason())
	}
	d := n.DCB.Value
	if d.PFC == nil {
		return Class{}, oerr.Errorf(op, oerr.NotImplemented,
			"%s: the driver's DCB state has no PFC: set the traffic class explicitly, such as 106 for DSCP 26", n.Name)
	}
	prios := d.PFC.Priorities()
	switch {
	case len(prios) == 0:
		return bad("PFC is off on every priority, so RoCE is lossy")
	case len(prios) == priorities:
		return bad("PFC is on for all 8 priorities, expected one")
	case len(prios) == 1 && prios[0] == 0:
		return bad("PFC is on priority 0, where all unmarked traffic goes")
	}
	if n.trust() == trustPCP {
		return n.taggedClass(prios, tag)
	}
	prio, err := n.priority(prios)
	if err != nil {
		return Class{}, err
	}
	dscp, err := n.dscp(prio)
	if err != nil {
		return Class{}, err
	}
	return Class{Priority: prio, DSCP: dscp, TrafficClass: dscp<<2 | ectBit, ServiceLevel: prio}, nil
}

// Trust modes: which field of a packet decides on its priority.
const (
	trustDSCP = "dscp"
	trustPCP  = "pcp"
)

// trust is what the driver says, or what follows: drivers trust DSCP once the APP table has an entry for one.
func (n *Netdev) trust() string {
	if n.Trust.OK() {
		return n.Trust.Value
	}
	if d := n.DCB.Value; len(d.Trust) > 0 {
		if slices.Contains(d.Trust, selectorDSCP) {
			return trustDSCP
		}
		return trustPCP
	}
	if _, named := n.DCB.Value.DSCPs(); named {
		return trustDSCP
	}
	return trustPCP
}

// priority picks the RoCE priority of several with PFC: the one that the APP table gives RoCE, that of DSCP 26,
// or the only one with a DSCP.
func (n *Netdev) priority(prios []int) (int, error) {
	if len(prios) == 1 {
		return prios[0], nil
	}
	for _, a := range n.DCB.Value.Apps {
		if (a.Selector == selectorDatagram || a.Selector == selectorAny) && a.Protocol == roceUDPPort && slices.Contains(prios, int(a.Priority)) {
			return int(a.Priority), nil
		}
	}
	mapped, _ := n.DCB.Value.DSCPs()
	if p := int(mapped[roceDSCP]); p != 0 && slices.Contains(prios, p) {
		return p, nil
	}
	var reached []int
	for _, p := range prios {
		for _, to := range mapped {
			if int(to) == p {
				reached = append(reached, p)
				break
			}
		}
	}
	if len(reached) == 1 {
		return reached[0], nil
	}
	return 0, oerr.Errorf("dcb", oerr.InvalidArgument,
		"%s: PFC is on priorities %s and DSCP %d maps to none of them, so the class is ambiguous", n.Name, join(prios), roceDSCP)
}

// dscpsOf returns the DSCPs that map to a priority, sorted.
func (n *Netdev) dscpsOf(prio int) []int {
	mapped, _ := n.DCB.Value.DSCPs()
	var to []int
	for d, p := range mapped {
		if int(p) == prio {
			to = append(to, int(d))
		}
	}
	slices.Sort(to)
	return to
}

// dscp picks the DSCP that leads to a priority: 26 where it does, or the only one.
func (n *Netdev) dscp(prio int) (int, error) {
	to := n.dscpsOf(prio)
	switch {
	case slices.Contains(to, roceDSCP):
		return roceDSCP, nil
	case len(to) == 1:
		return to[0], nil
	case len(to) == 0:
		return 0, oerr.Errorf("dcb", oerr.InvalidArgument,
			"%s: no DSCP maps to priority %d, the one with PFC", n.Name, prio)
	}
	return 0, oerr.Errorf("dcb", oerr.InvalidArgument,
		"%s: DSCPs %s all map to priority %d and none is %d, so the class is ambiguous", n.Name, join(to), prio, roceDSCP)
}

// taggedClass is the class where PCP decides: only tagged packets have one.
func (n *Netdev) taggedClass(prios []int, tag *VLAN) (Class, error) {
	prio, problem := prios[0], ""
	switch {
	case n.profile().PriorityFromToS:
		// No ToS is safe to choose: only root can read the VLAN's egress map, and only newer kernels apply it.
		problem = "irdma ignores the service level, so it needs DSCP mode or an explicit traffic class"
	case tag == nil:
		problem = "untagged packets have none, so RoCE uses priority 0 without PFC"
	case slices.Contains(prios, rocePriority):
		prio = rocePriority
	case len(prios) > 1:
		problem = "PFC is on priorities " + join(prios) + ", so the class is ambiguous"
	}
	if problem != "" {
		return Class{}, oerr.Errorf("dcb", oerr.InvalidArgument, "%s trusts PCP, and %s", n.Name, problem)
	}
	return Class{Priority: prio, DSCP: -1, ServiceLevel: prio, Tagged: true}, nil
}

// join writes numbers as a reader counts them: "24–31" for a row, "3, 4" otherwise.
func join(n []int) string {
	if len(n) > 2 && n[len(n)-1]-n[0] == len(n)-1 {
		return fmt.Sprintf("%d–%d", n[0], n[len(n)-1])
	}
	words := make([]string, len(n))
	for i, v := range n {
		words[i] = fmt.Sprint(v)
	}
	return strings.Join(words, ", ")
}
