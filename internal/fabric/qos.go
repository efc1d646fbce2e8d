package fabric

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/oerr"
)

// qosChecks are the settings of layer 3.
func qosChecks() []Check {
	return []Check{
		{ID: "qos.dcb", Layer: L3, Reads: "dcbnl, DCB_CMD_IEEE_GET", Rule: "PASS when the driver answers; UNKNOWN otherwise",
			Why: "the driver does not report its priorities to the kernel, so pfc-check cannot tell whether they are lossless",
			Fix: "look with the vendor's tool, and set OBJ_RDMA_TRAFFIC_CLASS and OBJ_S3_RDMA_TRAFFIC_CLASS yourself", phys: checkDCB},
		{ID: "qos.pfc", Layer: L3, Reads: "dcbnl, struct ieee_pfc", Rule: "PASS with PFC on one priority other than 0; WARN with several; FAIL with none, all, or 0 alone",
			Why: "without PFC on the priority of RoCE a full buffer drops packets; with PFC on everything one slow receiver stops all traffic",
			Fix: "dcb pfc set dev {dev} prio-pfc all:off {prio}:on", phys: planned(withDCB(checkPFC))},
		{ID: checkOfClass, Layer: L3, Reads: "PFC, trust, APP table",
			Rule: "PASS when exactly one lossless class is found; WARN when the settings do not select it, or the node skips the port; FAIL otherwise",
			Why:  "objstore cannot determine which traffic class is lossless",
			Fix:  nameTheClass, iface: planned(checkClass)},
		{ID: "qos.trust", Layer: L3, Reads: "qos/trust, APP trust table, or what the APP table implies", Rule: "PASS for DSCP, or PCP on a VLAN; FAIL for PCP on untagged traffic",
			Why: "untagged packets have no PCP, so RoCE uses priority 0, without PFC",
			Fix: "dcb app add dev {dev} dscp-prio {dscp}:{prio}", phys: planned(withDCB(checkTrust))},
		{ID: "qos.dscp", Layer: L3, Reads: "dcbnl, APP table", Rule: "PASS when the RoCE DSCP maps to the priority with PFC; FAIL otherwise",
			Why: "packets marked for RoCE land on a priority without PFC",
			Fix: "dcb app add dev {dev} dscp-prio {dscp}:{prio}", phys: planned(withDCB(checkDSCP))},
		{ID: "qos.buffer", Layer: L3, Reads: "dcbnl, struct dcbnl_buffer", Rule: "PASS when the lossless priority has a receive buffer of its own; FAIL when it has none or shares it with a priority without PFC",
			Why: "in a lossy buffer packets are dropped before PFC can pause the switch",
			Fix: "dcb buffer set dev {dev} prio-buffer all:0 {prio}:1", phys: planned(ofPriority(checkBuffer))},
		{ID: "qos.ets", Layer: L3, Reads: "dcbnl, struct ieee_ets", Rule: "PASS when the lossless priority has a traffic class of its own with bandwidth; WARN when shared; FAIL with 0 %",
			Why: "pausing a shared class also stops its other traffic; a class without bandwidth is starved",
			Fix: "dcb ets set dev {dev} prio-tc all:0 {prio}:1 tc-tsa all:strict 0:ets 1:ets tc-bw all:0 0:50 1:50", phys: planned(ofPriority(checkETS))},
		{ID: "qos.maxrate", Layer: L3, Reads: "dcbnl, struct ieee_maxrate", Rule: "PASS without a rate limit; WARN with one; UNKNOWN where one may be that of the lossless priority",
			Why: "RoCE is limited to less than the link speed", Fix: "dcb maxrate set dev {dev} tc-maxrate all:0", phys: ofPriority(checkMaxrate)},
		{ID: "qos.pause", Layer: L3, Reads: "ethtool -a", Rule: "PASS when global pause is off; FAIL when on",
			Why: "802.3x pause stops every priority, and most adapters turn PFC off while it is on",
			Fix: "ethtool -A {dev} autoneg off rx off tx off", phys: planned(checkPause)},
		{ID: "qos.dcbx", Layer: L3, Reads: "dcbnl, DCB_CMD_GDCBX", Rule: "PASS when the host owns the settings; WARN when firmware does",
			Why: "the adapter's firmware negotiates with the switch and may overwrite what the host sets",
			Fix: "turn the firmware's DCBX off with the vendor's tool", phys: planned(withDCB(checkDCBX))},
		{ID: "qos.lldp-agent", Layer: L3, Reads: "ethtool --show-priv-flags", Rule: "PASS when the firmware's LLDP agent is off; WARN when on",
			Why: "the firmware's agent intercepts LLDP frames, rejects the host's settings, and may apply the switch's",
			Fix: "ethtool --set-priv-flags {dev} fw-lldp-agent off", phys: planned(checkAgent)},
		{ID: "qos.lldpad", Layer: L3, Reads: "/run/lldpad.pid", Rule: "PASS when lldpad does not run; WARN when it does",
			Why: "lldpad may overwrite DCB settings with what the switch offers",
			Fix: "systemctl disable --now lldpad, or configure PFC in it: lldptool -T -i {dev} -V PFC enabled={prio}", host: checkLLDPAD},
		{ID: "qos.ecn", Layer: L3, Reads: "ecn/roce_np and roce_rp", Rule: "PASS when DCQCN is on for the lossless priority in both roles; WARN otherwise; UNKNOWN where the driver does not show it",
			Why: "without ECN, PFC is the only congestion control, and pauses spread through the fabric",
			Fix: "use the vendor's tool to check that DCQCN is on for priority {prio}", phys: checkECN},
		{ID: "qos.storm-prevention", Layer: L3, Reads: "ethtool --get-tunable DEV pfc-prevention-tout", Rule: "PASS when the adapter stops pausing by itself; WARN when it never does; not judged where the driver has no such setting",
			Why: "a hung host pauses its switch indefinitely, which blocks every sender that uses the switch",
			Fix: "ethtool --set-tunable {dev} pfc-prevention-tout auto", phys: checkStormPrevention},
		{ID: "qos.bond", Layer: L3, Reads: "bonding/slaves and DCB of each", Rule: "PASS when all slaves are up and lossless in the same class; FAIL when one differs; WARN when one is down",
			Why: "packets may leave through any slave, and a slave that is configured differently drops them",
			Fix: "set all slaves of {iface} the same: PFC on {prio}, DSCP {dscp} to {prio}, MTU", iface: planned(checkBond)},
		{ID: "qos.vlan", Layer: L3, Reads: "/proc/net/vlan (root)", Rule: "where PCP decides: PASS with an egress map to the lossless priority; WARN without; on irdma in DSCP mode, FAIL without",
			Why: "connections that the kernel makes (rdma_cm), and all on irdma, are tagged by the egress map, and land on priority 0 without it",
			Fix: "ip link set {iface} type vlan egress {prio}:{prio}", iface: checkVLAN},
	}
}

func checkDCB(s *subject) answer {
	if d := s.phys.DCB; !d.OK() {
		return unread(d, "a reply from dcbnl")
	}
	return pass("answered")
}

func checkPFC(s *subject, d *DCB) answer {
	want := "PFC on one priority other than 0"
	if s.opt.Priority > 0 {
		want = fmt.Sprintf("PFC on priority %d alone", s.opt.Priority)
	}
	p := d.PFC
	if p == nil {
		return say(Unknown, "dcbnl answered without PFC", want)
	}
	prios := p.Priorities()
	read := "PFC on " + join(prios)
	switch {
	case len(prios) == 0:
		return say(Fail, "PFC is off on every priority", want)
	case len(prios) == priorities:
		return say(Fail, "PFC on all 8 priorities", want)
	case len(prios) == 1 && prios[0] == 0:
		return say(Fail, "PFC on priority 0, where all unmarked traffic goes", want)
	case s.opt.Priority > 0 && !slices.Contains(prios, s.opt.Priority):
		return say(Fail, read, want)
	case p.Cap > 0 && len(prios) > int(p.Cap):
		return say(Fail, fmt.Sprintf("%s, and the adapter can have it on %d", read, p.Cap), want)
	case len(prios) > 1:
		a, plan := say(Warn, read, want), s.plan()
		plan.onlyPrio = true
		a.fix = plan.fix(s.iface) + "   # if other traffic needs PFC too, use --accept qos.pfc instead; --dscp selects another class than that of priority {prio}"
		return a
	}
	return pass(read)
}

func checkClass(s *subject) answer {
	for _, p := range s.iface.Physical() {
		if !p.DCB.OK() {
			return answer{}
		}
	}
	const want = "one lossless class"
	c, m := s.class, s.host.Settings.orDefault().Internode
	used, err := s.iface.resolve(m.TrafficClass, m.ServiceLevel)
	_, verdict := s.iface.egress(used)
	_, forced := s.port.forcedClass()
	otherDSCP := func(c Class) bool { return s.opt.DSCP >= 0 && c.DSCP != s.opt.DSCP }
	switch {
	case s.noClass != nil && err == nil && verdict == Unknown:
		return answer{Unknown, fmt.Sprintf("the priority of traffic class %d cannot be read", used.TrafficClass), want, "run as root, or look with the vendor's tool"}
	case s.noClass != nil:
		return say(Fail, oerr.Message(s.noClass), want)
	case err != nil:
		return answer{Warn, oerr.Message(err), want, nameTheClass}
	case c.Tagged:
		return pass(fmt.Sprintf("priority %d by PCP of the VLAN tag, service level %d", c.Priority, c.ServiceLevel))
	case otherDSCP(c):
		return say(Fail, fmt.Sprintf("DSCP %d maps to priority %d", c.DSCP, c.Priority), fmt.Sprintf("DSCP %d", s.opt.DSCP))
	case otherDSCP(used) && !forced:
		return answer{Warn, fmt.Sprintf("objstore's settings select DSCP %d", used.DSCP), fmt.Sprintf("DSCP %d", c.DSCP), nameTheClass}
	}
	return pass(fmt.Sprintf("priority %d, DSCP %d, traffic class %d", c.Priority, c.DSCP, c.TrafficClass))
}

func checkTrust(s *subject, d *DCB) answer {
	trust := s.phys.trust()
	from := "by the APP table"
	if s.phys.Trust.OK() {
		from = "by qos/trust"
	} else if len(d.Trust) > 0 {
		from = "by the APP trust table"
	}
	if trust == trustDSCP {
		return pass("trusts DSCP, " + from)
	}
	if s.iface.Tag() != nil || s.class.Tagged {
		return pass("trusts PCP, " + from + ", and the traffic is tagged")
	}
	return say(Fail, "trusts "+strings.ToUpper(trust)+", "+from+", and the traffic is not tagged", "trust in DSCP")
}

func checkDSCP(s *subject, d *DCB) answer {
	if d.PFC == nil || s.phys.trust() != trustDSCP {
		return answer{}
	}
	prios := d.PFC.Priorities()
	mapped, _ := d.DSCPs()
	_, dscp := s.wanted()
	prio, found := mapped[uint8(dscp)]
	want := "a DSCP that maps to a priority with PFC"
	if len(prios) > 0 {
		want += " (" + join(prios) + ")"
	}
	switch {
	case found && slices.Contains(prios, int(prio)):
		return pass(fmt.Sprintf("DSCP %d maps to priority %d", dscp, prio))
	case found:
		return say(Fail, fmt.Sprintf("DSCP %d maps to priority %d, PFC is on %s", dscp, prio, orNone(join(prios))), want)
	}
	return say(Fail, fmt.Sprintf("DSCP %d is unmapped, so it uses priority 0", dscp), want)
}

func orNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// lossless is the priority that settings of one have to fit, or false where there is none.
func (s *subject) lossless() (int, bool) {
	if s.noClass == nil && s.phys.DCB.OK() {
		return s.class.Priority, true
	}
	if c, err := s.phys.classOf(s.iface.Tag()); err == nil {
		return c.Priority, true
	}
	if s.phys.DCB.OK() && s.phys.DCB.Value.PFC != nil {
		if p := s.phys.DCB.Value.PFC.Priorities(); len(p) == 1 && p[0] != 0 {
			return p[0], true
		}
	}
	return 0, false
}

func checkBuffer(d *DCB, prio int) answer {
	want := fmt.Sprintf("a buffer for priority %d that no lossy priority shares", prio)
	b := d.Buffer
	if b == nil {
		return say(Unknown, "dcbnl answered without buffers", want)
	}
	mine := b.Of[prio]
	var lossy []int // priorities that share it
	for p, of := range b.Of {
		if of == mine && !slices.Contains(d.PFC.Priorities(), p) {
			lossy = append(lossy, p)
		}
	}
	switch {
	case mine >= priorities || b.Size[mine] == 0:
		return say(Fail, fmt.Sprintf("priority %d has buffer %d of 0 bytes", prio, mine), want)
	case len(lossy) > 0:
		return say(Fail, fmt.Sprintf("priority %d shares buffer %d with lossy ones: %s", prio, mine, join(lossy)), want)
	}
	return pass(fmt.Sprintf("priority %d has buffer %d of %d bytes", prio, mine, b.Size[mine]))
}

func checkETS(d *DCB, prio int) answer {
	want := fmt.Sprintf("a traffic class for priority %d alone, with bandwidth", prio)
	e := d.ETS
	if e == nil {
		return say(Unknown, "dcbnl answered without ETS", want)
	}
	class := e.Class[prio]
	if class >= priorities {
		return say(Unknown, fmt.Sprintf("priority %d has traffic class %d", prio, class), want)
	}
	if e.Algorithm[class] == algorithmETS && e.Bandwidth[class] == 0 {
		return say(Fail, fmt.Sprintf("priority %d has traffic class %d with 0 %%", prio, class), want)
	}
	var shared []int
	for p, c := range e.Class {
		if c == class && p != prio {
			shared = append(shared, p)
		}
	}
	if len(shared) > 0 {
		return say(Warn, fmt.Sprintf("priorities %s share traffic class %d with %d", join(shared), class, prio), want)
	}
	if e.Algorithm[class] == algorithmStrict {
		return pass(fmt.Sprintf("traffic class %d, strict", class))
	}
	if e.Algorithm[class] != algorithmETS {
		return pass(fmt.Sprintf("traffic class %d, scheduled by the adapter", class))
	}
	return pass(fmt.Sprintf("traffic class %d, %d %%", class, e.Bandwidth[class]))
}

func checkMaxrate(d *DCB, prio int) answer {
	if d.Maxrate == nil {
		return answer{}
	}
	const want = "no limit"
	if *d.Maxrate == [priorities]uint64{} {
		return pass(want)
	}
	if d.ETS == nil || d.ETS.Class[prio] >= priorities {
		return say(Unknown, fmt.Sprintf("a traffic class is rate-limited, and the class of priority %d is unknown", prio), want)
	}
	class := d.ETS.Class[prio]
	if rate := d.Maxrate[class]; rate > 0 {
		return say(Warn, fmt.Sprintf("traffic class %d is limited to %d kbit/s", class, rate), want)
	}
	return pass(want)
}

func checkPause(s *subject) answer {
	p := s.phys.Pause
	const want = "global pause off"
	if !p.OK() {
		return unread(p, want)
	}
	var on []string
	if p.Value.RX {
		on = append(on, "receiving")
	}
	if p.Value.TX {
		on = append(on, "sending")
	}
	if len(on) > 0 {
		return say(Fail, "global pause is on, "+strings.Join(on, " and "), want)
	}
	return pass("off")
}

func checkDCBX(s *subject, d *DCB) answer {
	owner := s.phys.DCBX
	const want = "the host"
	switch {
	case !owner.OK():
		return unread(owner, want)
	case s.phys.firmwareOwnsDCB():
		a := say(Warn, fmt.Sprintf("the adapter's firmware (mode %#02x)", owner.Value), want)
		if s.profile.Name == profileBNXT { // the mode is stored in NVRAM
			a.fix = s.profile.Fix["qos.dcbx"]
		}
		return a
	case d.ETS != nil && d.ETS.Willing:
		return say(Warn, "the host, willing to take over what the switch offers", "the host, not willing")
	}
	return pass(fmt.Sprintf("the host (mode %#02x)", owner.Value))
}

const flagAgent = "fw-lldp-agent"

func checkAgent(s *subject) answer {
	flags := s.phys.PrivFlags
	if flags.State == Denied || flags.State == Failed {
		return unread(flags, flagAgent+" off, or no such flag")
	}
	on, found := flags.Value[flagAgent]
	if !found {
		return answer{}
	}
	if on {
		return say(Warn, flagAgent+" is on: it holds frames back", flagAgent+" off")
	}
	return pass(flagAgent + " is off")
}

func checkLLDPAD(s *subject) answer {
	ethernet := false
	for _, p := range s.host.ports() {
		ethernet = ethernet || !p.IsInfiniBand()
	}
	if !ethernet {
		return answer{}
	}
	if !s.host.Limits.LLDPAD.OK() {
		return unread(s.host.Limits.LLDPAD, "no lldpad")
	}
	if s.host.Limits.LLDPAD.Value {
		return say(Warn, "lldpad runs", "no lldpad")
	}
	return pass("lldpad does not run")
}

func checkECN(s *subject) answer {
	prio, ok := s.lossless()
	e := s.phys.ECN
	if !ok && (s.phys.DCB.OK() || e.OK()) {
		return answer{} // there is no priority to ask about
	}
	want := fmt.Sprintf("DCQCN on for priority %d, as notification and reaction point", prio)
	if !e.OK() {
		return unread(e, "DCQCN on for the lossless priority")
	}
	np, rp := e.Value.NP[prio], e.Value.RP[prio]
	switch {
	case !np && !rp:
		return say(Warn, fmt.Sprintf("DCQCN is off for priority %d", prio), want)
	case !np:
		return say(Warn, fmt.Sprintf("roce_np is off for priority %d: receivers send no notifications", prio), want)
	case !rp:
		return say(Warn, fmt.Sprintf("roce_rp is off for priority %d: senders do not slow down", prio), want)
	}
	return pass(fmt.Sprintf("on for priority %d", prio))
}

// Values of the tunable that are no times.
const (
	stormNever = 0
	stormAuto  = 1<<16 - 1
)

func stormText(ms uint16) string {
	switch ms {
	case stormNever:
		return "never"
	case stormAuto:
		return "as the driver chooses"
	}
	return fmt.Sprintf("after %d ms", ms)
}

func checkStormPrevention(s *subject) answer {
	t := s.phys.Storm
	const want = "an adapter that stops pausing by itself"
	switch {
	case t.State == Unsupported:
		return answer{}
	case !t.OK():
		return unread(t, want)
	case t.Value == stormNever:
		return say(Warn, "the adapter never stops pausing by itself", want)
	}
	return pass("stops pausing " + stormText(t.Value))
}

func checkBond(s *subject) answer {
	phys := s.iface.Physical()
	if len(phys) < 2 {
		return answer{}
	}
	const want = "all slaves up, with the same class and MTU"
	var names, dark []string
	for _, p := range phys {
		names = append(names, p.Name)
		if !p.DCB.OK() || !p.MTU.OK() || !p.State.OK() {
			dark = append(dark, p.Name)
		}
		if p.DCB.OK() && s.noClass != nil {
			if _, err := p.classOf(s.iface.Tag()); err != nil {
				return say(Fail, oerr.Message(err), want)
			}
		}
		if p.MTU.OK() && phys[0].MTU.OK() && p.MTU.Value != phys[0].MTU.Value {
			a := say(Fail, fmt.Sprintf("%s has MTU %d, %s has %d", phys[0].Name, phys[0].MTU.Value, p.Name, p.MTU.Value), want)
			a.fix = strings.Join(s.iface.raiseMTU(max(p.MTU.Value, phys[0].MTU.Value)), "; ")
			return a
		}
	}
	if s.noClass != nil && !slices.ContainsFunc(phys, func(p *Netdev) bool { return !p.DCB.OK() }) {
		return say(Fail, oerr.Message(s.noClass), want)
	}
	for _, p := range phys {
		if p.State.OK() && p.State.Value != "up" {
			a := say(Warn, p.Name+" is "+p.State.Value, want)
			a.fix = "ip link set " + p.Name + " up; check cable and switch port"
			return a
		}
	}
	if len(dark) > 0 {
		return say(Unknown, "class, MTU or state of "+strings.Join(dark, ", ")+" could not be read", want)
	}
	return pass(strings.Join(names, ", "))
}

func checkVLAN(s *subject) answer {
	v := s.iface.Tag()
	severity := Warn
	switch fromToS := s.profile.PriorityFromToS; {
	case v == nil, s.noClass != nil, !fromToS && !s.class.Tagged:
		return answer{}
	case fromToS && s.class.Tagged && socketPriority(s.class.TrafficClass) == s.class.Priority:
		return pass("the ToS selects the lossless priority with or without the egress map")
	case fromToS && s.class.Tagged:
		a := say(Warn, "the priority comes from the egress map, which older irdma drivers ignore", "DSCP mode")
		plan := s.plan()
		plan.dscp, plan.keepPCP = s.class.TrafficClass>>2, false
		a.fix = plan.fix(s.iface)
		return a
	case fromToS:
		severity = Fail // irdma passes the DSCP's priority through the map too
	}
	want := fmt.Sprintf("an egress map with %d:%d", s.class.Priority, s.class.Priority)
	if !v.Egress.OK() {
		return unread(v.Egress, want)
	}
	if v.Egress.Value[s.class.Priority] != s.class.Priority {
		return say(severity, fmt.Sprintf("VLAN %d sends priority %d with PCP %d", v.ID, s.class.Priority, v.Egress.Value[s.class.Priority]), want)
	}
	return pass(fmt.Sprintf("VLAN %d, priority %d with PCP %d", v.ID, s.class.Priority, s.class.Priority))
}
