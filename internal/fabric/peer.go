package fabric

import (
	"fmt"
	"slices"
)

// peerChecks are layer 5: what the switch says of itself in LLDP. Switches that say nothing are UNKNOWN, never PASS.
func peerChecks() []Check {
	return []Check{
		{ID: "switch.pfc", Layer: L5, Reads: "LLDP, PFC TLV of 802.1Q (root)", Rule: "PASS when the switch port has PFC on the same priority; FAIL when not; UNKNOWN without the TLV",
			Why: "the switch port has no PFC on the RoCE priority, so it drops packets when congested",
			Fix: "on the switch port: PFC and a lossless buffer profile for priority {prio}, trust in DSCP, DSCP {dscp} to priority {prio}, and LLDP with DCBX TLVs so that it can be seen", phys: checkSwitchPFC},
		{ID: "switch.app", Layer: L5, Reads: "LLDP, APP TLV (root)", Rule: "PASS when the switch gives RoCE (UDP 4791) the same priority; FAIL when another; not judged without an entry",
			Why: "the switch advertises another priority for RoCE than this host uses",
			Fix: "on the switch: RoCE v2 (UDP port 4791) to priority {prio}", phys: checkSwitchApp},
		{ID: "switch.mtu", Layer: L5, Reads: "LLDP, maximum frame size TLV (root)", Rule: "PASS when frames of this host fit; WARN when only those of RoCE do; FAIL otherwise; not judged without the TLV",
			Why: "the switch drops frames larger than its maximum frame size",
			Fix: "raise the MTU of the switch port to 9216", phys: checkSwitchMTU},
	}
}

func checkSwitchPFC(s *subject) answer {
	prio, ok := s.lossless()
	n := s.phys.Switch
	if s.profile.Soft {
		return answer{}
	}
	const want = "PFC on the same priority"
	if !n.OK() {
		return unreadBut(n, want, "run as root with --lldp on a port whose switch sends LLDP with DCBX TLVs; otherwise look on the switch")
	}
	who := n.Value.Port + " of " + orNone(n.Value.System)
	switch {
	case n.Value.PFC == nil:
		a := say(Unknown, who+" sends LLDP without PFC", want)
		a.fix = "let the switch send DCBX TLVs (802.1Q, IEEE), or look on the switch"
		return a
	case !ok:
		return say(Unknown, fmt.Sprintf("%s has PFC on %s, and this host has no lossless priority", who, orNone(join(bitsOf(*n.Value.PFC)))), want)
	}
	read := fmt.Sprintf("%s has PFC on %s", who, orNone(join(bitsOf(*n.Value.PFC))))
	if !slices.Contains(bitsOf(*n.Value.PFC), prio) {
		return say(Fail, read, fmt.Sprintf("PFC on priority %d", prio))
	}
	return pass(read)
}

func checkSwitchApp(s *subject) answer {
	prio, ok := s.lossless()
	if !s.phys.Switch.OK() || !ok {
		return answer{}
	}
	for _, a := range s.phys.Switch.Value.Apps {
		if (a.Selector == selectorDatagram || a.Selector == selectorAny) && a.Protocol == roceUDPPort {
			read := fmt.Sprintf("RoCE has priority %d", a.Priority)
			if int(a.Priority) != prio {
				return say(Fail, read, fmt.Sprintf("priority %d", prio))
			}
			return pass(read)
		}
	}
	return answer{}
}

// Bytes of a frame beyond the MTU.
const (
	ethernetOverhead = 18 // header and checksum
	vlanTagBytes     = 4
)

func checkSwitchMTU(s *subject) answer {
	if !s.phys.Switch.OK() || s.phys.Switch.Value.MaxFrame == 0 || !s.phys.MTU.OK() {
		return answer{}
	}
	overhead := int64(ethernetOverhead)
	if s.iface.Tag() != nil || s.class.Tagged {
		overhead += vlanTagBytes
	}
	mtu, has := s.phys.MTU.Value, int64(s.phys.Switch.Value.MaxFrame)
	read, want := fmt.Sprintf("frames of up to %d bytes", has), fmt.Sprintf("at least %d for MTU %d", mtu+overhead, mtu)
	switch {
	case has < payload(mtu)+roceOverhead+overhead:
		return say(Fail, read, want)
	case has < mtu+overhead:
		return say(Warn, read+": RoCE fits, full-sized TCP frames may not", want)
	}
	return pass(read)
}
