package fabric

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// dcbPlan collects the commands that make an interface lossless. DCB settings depend on each other, and drivers refuse
// or undo them in the wrong order. So every DCB finding of an interface prints the same complete sequence.
type dcbPlan struct {
	prio, dscp int
	keepPCP    bool // a port that trusts PCP can stay that way
	onlyPrio   bool // turn PFC off on other priorities even if they are harmless

	commands []string // for iproute2 and ethtool
	mlnxQoS  []string // the same steps for NVIDIA's mlnx_qos
}

// portPlan is a plan's view of one physical interface. dcb follows the side effects of the commands planned so far.
type portPlan struct {
	*dcbPlan
	dev      *Netdev
	driver   string // name of the profile
	dcb      DCB
	pfc      uint8 // bitmap of the priorities that have PFC
	dscpMode bool
}

// fix returns a shell line for an interface, or "" if nothing needs to change.
func (p *dcbPlan) fix(iface *Netdev) string {
	for _, n := range iface.Physical() {
		if n.DCB.Value.PFC == nil {
			continue
		}
		port := portPlan{dcbPlan: p, dev: n, driver: n.profile().Name, dcb: n.DCB.Value, pfc: n.DCB.Value.PFC.Enabled, dscpMode: n.trust() == trustDSCP}
		if !port.takeOwnership() {
			return "turn off the firmware's DCBX agent first (pfc-check explain qos.dcbx), or correct the switch that it follows"
		}
		port.disablePause()
		port.mapDSCP()
		port.allocateBandwidth()
		port.enablePFC()
	}
	first := iface.Physical()[0]
	if v := iface.VLAN; v != nil && first.profile().PriorityFromToS && !p.keepPCP && v.Egress.Value[p.prio] != p.prio {
		p.commands = append(p.commands, fmt.Sprintf("ip link set %s type vlan egress %d:%d", iface.Name, p.prio, p.prio))
	}
	line, vendor := strings.Join(p.commands, "; "), strings.Join(p.mlnxQoS, "; ")
	switch driver := first.profile().Name; {
	case driver == profileMLX5 && first.Trust.OK(): // such a driver takes the trust mode only through sysfs
		return vendor
	case driver == profileMLX5 && vendor != line:
		return line + "   # or: " + vendor
	case driver == profileIRDMA && len(iface.Physical()) > 1 && line != "":
		return "take the ports out of the bond, where ice refuses DCB changes, then: " + line
	}
	return line
}

// add appends a command, with DEV for the interface, and the mlnx_qos options that replace it, if any.
func (p *portPlan) add(command string, mlnxQoS ...string) {
	command = strings.Replace(command, "DEV", p.dev.Name, 1)
	p.commands = append(p.commands, command)
	if len(mlnxQoS) == 0 {
		p.mlnxQoS = append(p.mlnxQoS, command)
	}
	for _, options := range mlnxQoS {
		p.mlnxQoS = append(p.mlnxQoS, "mlnx_qos -i "+p.dev.Name+" "+options)
	}
}

// firmwareOwnsDCB reports whether the adapter negotiates DCB itself. mlx5 shows this only by clearing the host bit.
func (n *Netdev) firmwareOwnsDCB() bool {
	return n.DCBX.OK() && (n.DCBX.Value&DCBXHost == 0 || n.DCBX.Value&DCBXManaged != 0)
}

// takeOwnership puts the host in charge of DCB. It reports false if no command can do that on a running system.
func (p *portPlan) takeOwnership() bool {
	switch {
	case p.dev.PrivFlags.Value[flagAgent]:
		p.add("ethtool --set-priv-flags DEV " + flagAgent + " off")
		p.resetICE()
	case p.dev.firmwareOwnsDCB() && p.driver == profileMLX5:
		p.add("dcb dcbx set dev DEV host ieee", "-d os")
		p.pfc = 0 // the current bitmap may be the switch's, so write it
	case p.dev.firmwareOwnsDCB():
		return false
	}
	return true
}

// resetICE records that ice has returned to its defaults, without PFC (ice_dcb_sw_dflt_cfg).
func (p *portPlan) resetICE() {
	p.dcb = DCB{ETS: &ETS{Willing: true}}
	p.pfc = 0
	p.dscpMode = false
}

func (p *portPlan) disablePause() {
	switch {
	case !p.dev.Pause.Value.RX && !p.dev.Pause.Value.TX:
	case p.driver == profileIRDMA: // ice_set_pauseparam refuses to change autoneg
		p.add("ethtool -A DEV rx off tx off")
	default:
		p.add("ethtool -A DEV autoneg off rx off tx off")
	}
}

// mapDSCP avoids "dcb app replace", which adds the new entry before it deletes the old one: ice refuses the first step
// and mlx5 the second.
func (p *portPlan) mapDSCP() {
	mapped, _ := p.dcb.DSCPs()
	old, listed := mapped[uint8(p.dscp)]
	if (p.dscpMode && listed && int(old) == p.prio) || (!p.dscpMode && p.keepPCP) {
		return
	}
	if len(p.dcb.Trust) > 0 && !p.dscpMode {
		p.add("dcb apptrust set dev DEV order dscp")
	}
	if listed && p.driver != profileMLX5 { // mlx5 replaces the entry itself
		for _, app := range p.dcb.Apps { // the kernel's table may hold several entries for one DSCP
			if app.Selector == selectorDSCP && int(app.Protocol) == p.dscp {
				p.add(fmt.Sprintf("dcb app del dev DEV dscp-prio %d:%d", p.dscp, app.Priority))
			}
		}
		if p.driver == profileIRDMA && len(mapped) == 1 {
			p.resetICE()
		}
	}
	options := []string{"--trust dscp", fmt.Sprintf("--dscp2prio set,%d,%d", p.dscp, p.prio)}
	if p.dscpMode {
		options = options[1:]
	}
	p.add(fmt.Sprintf("dcb app add dev DEV dscp-prio %d:%d", p.dscp, p.prio), options...)
	if p.driver == profileIRDMA && !p.dscpMode {
		p.dcb.ETS = &ETS{} // entering DSCP mode gives all bandwidth to traffic class 0 (ice_dcbnl_setapp)
	}
	p.dscpMode = true
}

func (p *portPlan) allocateBandwidth() {
	if p.dcb.ETS == nil {
		return
	}
	if p.dcb.ETS.Willing {
		p.add("dcb ets set dev DEV willing off")
	}
	switch {
	case checkETS(&p.dcb, p.prio).verdict == Pass:
	case p.driver == profileIRDMA && p.dscpMode: // each priority has a fixed traffic class in this mode
		p.add(fmt.Sprintf("dcb ets set dev DEV tc-bw all:0 0:50 %d:50", p.prio))
	default: // ice needs contiguous traffic classes, and bnxt refuses ETS on classes that it does not have
		p.add(fmt.Sprintf("dcb ets set dev DEV prio-tc all:0 %d:1 tc-tsa all:strict 0:ets 1:ets tc-bw all:0 0:50 1:50", p.prio),
			"--prio_tc "+bitList(1<<p.prio)+" --tsa ets,ets,ets,ets,ets,ets,ets,ets --tcbw 50,50,0,0,0,0,0,0")
		if p.driver == profileBNXT {
			p.pfc = 0 // only setting PFC moves the new class to a lossless queue (bnxt_hwrm_queue_pfc_cfg)
		}
	}
}

// enablePFC sets the receive buffers and PFC. mlx5 refuses any step that leaves a priority with PFC in a buffer that is
// too small, so PFC is off while the buffers change.
func (p *portPlan) enablePFC() {
	want := uint8(1) << p.prio
	current := p.dev.DCB.Value.PFC
	if on := current.Priorities(); !p.onlyPrio && slices.Contains(on, p.prio) && len(on) < priorities && len(on) <= int(current.Cap) {
		want = current.Enabled
	}
	if checkBuffer(&DCB{PFC: &PFC{Enabled: want}, Buffer: p.dcb.Buffer}, p.prio).verdict == Fail {
		if current.Enabled != 0 {
			p.setPFC(0)
		}
		lossy, lossless := p.bufferSizes()
		p.add(fmt.Sprintf("dcb buffer set dev DEV prio-buffer all:0%s buffer-size all:0 0:%d 1:%d", bitPairs(want, "1"), lossy, lossless),
			fmt.Sprintf("--prio2buffer %s --buffer_size %d,%d,0,0,0,0,0,0", bitList(want), lossy, lossless))
	}
	if p.pfc != want {
		p.setPFC(want)
	}
}

func (p *portPlan) setPFC(bitmap uint8) {
	p.add("dcb pfc set dev DEV prio-pfc all:off"+bitPairs(bitmap, "on"), "--pfc "+bitList(bitmap))
	p.pfc = bitmap
}

// bufferSizes splits the port's receive buffer. The lossless part gets at least half, and at least the headroom that
// mlx5 demands for the link's speed and cable length (port_buffer.c, calculate_xoff).
func (p *portPlan) bufferSizes() (lossy, lossless int64) {
	const jumboFrame = 10 << 10 // bytes; covers the largest MTU
	total := int64(0)
	for _, size := range p.dcb.Buffer.Size {
		total += int64(size)
	}
	gbps, metres := max(p.dev.Speed.Value/1000, 40), int64(p.dev.DCB.Value.PFC.Delay)
	headroom := (301+216*metres/100)*gbps + 4*jumboFrame
	lossless = max(total/2, headroom, min(int64(p.dcb.Buffer.Size[1]), total-jumboFrame))
	return max(total-lossless, jumboFrame), lossless
}

// bitList formats a bitmap of priorities for mlnx_qos: "0,0,0,1,0,0,0,0".
func bitList(bitmap uint8) string {
	bits := make([]string, priorities)
	for i := range bits {
		bits[i] = strconv.Itoa(int(bitmap >> i & 1))
	}
	return strings.Join(bits, ",")
}

// bitPairs formats a bitmap of priorities for dcb: " 3:on 4:on".
func bitPairs(bitmap uint8, value string) string {
	var b strings.Builder
	for _, prio := range bitsOf(bitmap) {
		fmt.Fprintf(&b, " %d:%s", prio, value)
	}
	return b.String()
}
