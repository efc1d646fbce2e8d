package fabric

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Kernel drivers that the model knows. Any other driver accepts every setting.
const (
	modelMLX5 = "mlx5_core" // mellanox/mlx5/core/en_dcbnl.c and en/port_buffer.c
	modelICE  = "ice"       // intel/ice/ice_dcb_nl.c, ice_dcb_lib.c and ice_ethtool.c
	modelBNXT = "bnxt_en"   // broadcom/bnxt/bnxt_dcb.c
)

// nic models the DCB state of one physical interface and how its Linux driver changes it. It is written from the
// drivers' sources and shares no logic with the checks. Firmware is not modelled: mlx5 buffers behave as in manual mode.
type nic struct {
	name, driver     string
	mtu, gbps, cable int
	dcbx             int
	pfc              []int // 1 for each priority with PFC
	pfcCap           int
	ets              etsConfig
	dscp             map[int]int // APP table
	trustPCP         bool        // set by qos/trust or the APP trust table
	bufferOf, sizes  []int       // nil if the driver has no buffer interface
	bufferTotal      int
	pause, autoneg   bool
	staleQueues      bool // bnxt: traffic classes changed after PFC was set
}

type etsConfig struct {
	willing        bool
	class, bw, tsa []int
}

func (e etsConfig) clone() etsConfig {
	return etsConfig{e.willing, slices.Clone(e.class), slices.Clone(e.bw), slices.Clone(e.tsa)}
}

func sumOf(values []int) int {
	total := 0
	for _, v := range values {
		total += v
	}
	return total
}

func (n *nic) dscpMode() bool { return len(n.dscp) > 0 && !n.trustPCP }

// writable is the first test of ice_dcbnl_set{ets,pfc,app} and bnxt_dcbnl_ieee_set{ets,pfc,app}.
func (n *nic) writable() error {
	if (n.driver == modelICE && n.dcbx&0x02 != 0) || (n.driver == modelBNXT && n.dcbx&0x01 == 0) {
		return errors.New("EINVAL: the firmware owns DCB")
	}
	return nil
}

// setDCBX follows mlx5e_dcbnl_setdcbx, ice_dcbnl_setdcbx and bnxt_dcbnl_setdcbx.
func (n *nic) setDCBX(mode int) error {
	if n.dcbx&0x02 != 0 {
		return errors.New("the mode cannot change while the firmware's agent runs")
	}
	n.dcbx = mode
	return nil
}

// resetICE follows ice_dcb_sw_dflt_cfg.
func (n *nic) resetICE() {
	n.pfc, n.dscp = make([]int, 8), map[int]int{}
	n.ets = etsConfig{true, make([]int, 8), []int{100, 7: 0}, []int{2, 7: 0}}
}

// setPFC follows mlx5e_dcbnl_ieee_setpfc and bnxt_hwrm_queue_pfc_cfg.
func (n *nic) setPFC(pfc []int) error {
	if n.driver == modelBNXT && sumOf(slices.Concat(n.ets.class, n.ets.bw, n.ets.tsa)) == 0 {
		return errors.New("EINVAL: PFC before ETS")
	}
	n.pfc, n.staleQueues = pfc, false
	return errors.Join(n.writable(), n.checkHeadroom())
}

// checkHeadroom follows mlx5's calculate_xoff, update_buffer_lossy and update_xoff_threshold. Global pause makes every
// buffer in use lossless (fill_pfc_en).
func (n *nic) checkHeadroom() error {
	const maxMTU, cell = 9978, 128
	xoff := (301+216*n.cable/100)*max(n.gbps, 40) + 272*n.mtu/100
	for prio, buffer := range n.bufferOf {
		if (n.pfc[prio] == 1 || n.pause) && n.sizes[buffer] < xoff+maxMTU+cell {
			return fmt.Errorf("ENOMEM: buffer %d of %d bytes is too small to be lossless", buffer, n.sizes[buffer])
		}
	}
	return nil
}

// setBuffers follows mlx5e_port_manual_buffer_config, which tests a new map against the old sizes first.
func (n *nic) setBuffers(of, sizes []int) error {
	if !slices.Equal(of, n.bufferOf) {
		n.bufferOf = of
		if err := n.checkHeadroom(); err != nil {
			return err
		}
	}
	n.sizes = sizes
	if sumOf(sizes) > n.bufferTotal {
		return errors.New("EINVAL: the buffers exceed the port's memory")
	}
	return n.checkHeadroom()
}

// setETS follows mlx5e_dbcnl_validate_ets, bnxt_ets_validate, ice_dcbnl_setets, ice_dcb_bwchk and ice_pf_dcb_recfg.
func (n *nic) setETS(e etsConfig) error {
	const bnxtMaxTC = 3 // reported by the firmware; a small value makes the model strict
	bandwidth := 0
	for tc, tsa := range e.tsa {
		if tsa == 2 {
			bandwidth += e.bw[tc]
		}
		if n.driver == modelBNXT && tc > bnxtMaxTC && tsa+e.bw[tc] > 0 {
			return errors.New("EINVAL: no such traffic class")
		}
	}
	if slices.Contains(e.tsa, 2) && bandwidth != 100 {
		return fmt.Errorf("EINVAL: bandwidths add up to %d", bandwidth)
	}
	if n.driver == modelICE && n.dscpMode() {
		e.class = n.ets.class
	}
	n.staleQueues = n.driver == modelBNXT && (n.staleQueues || !slices.Equal(e.class, n.ets.class))
	n.ets = e
	if used := slices.Compact(slices.Sorted(slices.Values(e.class))); n.driver == modelICE && slices.Max(used) >= len(used) {
		n.resetICE() // the traffic classes are not contiguous
	}
	return n.writable()
}

// addDSCP follows mlx5e_dcbnl_ieee_setapp and ice_dcbnl_setapp. Other drivers would list both entries of a remapped DSCP,
// which the model refuses too.
func (n *nic) addDSCP(dscp, prio int) error {
	if _, listed := n.dscp[dscp]; listed && n.driver != modelMLX5 {
		return errors.New("EINVAL: the DSCP is already mapped")
	}
	if n.driver == modelICE && !n.dscpMode() {
		n.ets = etsConfig{false, []int{0, 1, 2, 3, 4, 5, 6, 7}, []int{100, 7: 0}, slices.Repeat([]int{2}, 8)}
	}
	n.dscp[dscp] = prio
	return n.writable()
}

// deleteDSCP follows mlx5e_dcbnl_ieee_delapp and ice_dcbnl_delapp.
func (n *nic) deleteDSCP(dscp, prio int) error {
	if old, listed := n.dscp[dscp]; !listed || old != prio {
		return errors.New("ENOENT: no such APP entry")
	}
	delete(n.dscp, dscp)
	if n.driver == modelICE && len(n.dscp) == 0 {
		n.resetICE()
	}
	return n.writable()
}

// disablePause follows ice_set_pauseparam.
func (n *nic) disablePause(autoneg bool) error {
	if n.driver == modelICE && (autoneg != n.autoneg || sumOf(n.pfc) > 0) {
		return errors.New("EOPNOTSUPP: autoneg changes, or PFC is on")
	}
	n.pause, n.autoneg = false, autoneg
	return nil
}

// priority is where a queue pair's packets go (irdma/verbs.c, irdma_modify_qp_roce; mlx5/qp.c, mlx5_set_path). egress is
// nil without a VLAN.
func (n *nic) priority(tos, level int, egress map[int]int) int {
	prio := 0
	switch {
	case n.dscpMode():
		prio = n.dscp[tos>>2]
	case n.driver == modelICE: // net/ipv4/route.c, ip_tos2prio
		prio = []int{0, 0, 0, 0, 2, 2, 2, 2, 6, 6, 6, 6, 4, 4, 4, 4}[tos&0x1e>>1]
	case egress != nil:
		prio = level & 7
	}
	if n.driver == modelICE && egress != nil {
		return egress[prio]
	}
	return prio
}

// lossless returns why packets of a priority can be dropped or starved, or nil.
func (n *nic) lossless(prio int) error {
	tc := n.ets.class[prio]
	switch {
	case n.pfc[prio] == 0:
		return fmt.Errorf("priority %d has no PFC", prio)
	case n.pause:
		return errors.New("global pause is on")
	case n.staleQueues:
		return errors.New("the traffic class has no lossless queue")
	case n.ets.tsa[tc] == 2 && n.ets.bw[tc] == 0:
		return errors.New("the traffic class has no bandwidth")
	}
	for other, buffer := range n.bufferOf {
		if buffer == n.bufferOf[prio] && n.pfc[other] == 0 {
			return fmt.Errorf("priority %d can fill the buffer without being paused", other)
		}
	}
	return n.checkHeadroom()
}

// loadNIC reads an interface from a fixture's text.
func loadNIC(f *fixture, name string) *nic {
	said := func(word string) string { return f.said[name+" "+word] }
	pfc := fields(said("pfc"))
	ets := fields(said("ets"))
	buffer := fields(said("buffer"))
	pause := fields(said("pause"))
	n := &nic{name: name, mtu: sumOf(list(f.netFile(name, "mtu"))), gbps: sumOf(list(f.netFile(name, "speed"))) / 1000,
		cable: sumOf(list(pfc["delay"])), dcbx: sumOf(list(said("dcbx"))), pfc: make([]int, 8), pfcCap: sumOf(list(pfc["cap"])),
		ets:  etsConfig{ets["willing"] == "1", list(ets["class"]), list(ets["bw"]), list(ets["alg"])},
		dscp: dscpEntries(said("dscp")), trustPCP: f.netFile(name, "qos/trust") == "pcp" || said("trust") == "255",
		bufferOf: list(buffer["of"]), sizes: list(buffer["size"]), bufferTotal: sumOf(list(buffer["total"])),
		pause: pause["rx"] == "on" || pause["tx"] == "on", autoneg: pause["autoneg"] == "on", staleQueues: said("stale-queues") == "true"}
	n.driver, _, _ = strings.Cut(said("driver"), " ")
	for _, prio := range list(pfc["en"]) {
		n.pfc[prio] = 1
	}
	return n
}

// store writes the interface back as its driver would report it.
func (n *nic) store(f *fixture) {
	set := func(word, format string, args ...any) { f.said[n.name+" "+word] = fmt.Sprintf(format, args...) }
	csv := func(v []int) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(v), "[]"), " ", ",") }
	onOff, bit := map[bool]string{true: "on", false: "off"}, map[bool]int{true: 1}
	var enabled []int
	for prio, on := range n.pfc {
		if on == 1 {
			enabled = append(enabled, prio)
		}
	}
	var entries []string
	for dscp, prio := range n.dscp {
		entries = append(entries, fmt.Sprintf("%d=%d", dscp, prio))
	}
	set("pfc", "cap=%d en=%s delay=%d", n.pfcCap, csv(enabled), n.cable)
	set("ets", "willing=%d class=%s bw=%s alg=%s", bit[n.ets.willing], csv(n.ets.class), csv(n.ets.bw), csv(n.ets.tsa))
	set("dscp", "%s", strings.Join(entries, " "))
	set("dcbx", "%d", n.dcbx)
	set("pause", "rx=%[1]s tx=%[1]s autoneg=%s", onOff[n.pause], onOff[n.autoneg])
	set("stale-queues", "%t", n.staleQueues)
	if n.sizes != nil {
		set("buffer", "of=%s size=%s total=%d", csv(n.bufferOf), csv(n.sizes), n.bufferTotal)
	}
}
