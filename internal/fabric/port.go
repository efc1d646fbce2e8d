package fabric

import (
	"fmt"
	"strings"
)

// checkOfDevices is whether there is anything to check, and what it expects.
const (
	checkOfDevices = "device.present"
	wantDevice     = "at least one RDMA device"
)

// checkOfLayer is what decides whether the PFC layers apply, and infiniBand where they do not.
const (
	checkOfLayer = "port.link-layer"
	infiniBand   = "InfiniBand"
)

// checkOfState is the one check of a port that is not used.
const checkOfState = "port.active"

// deviceChecks are layers 0 and 1.
func deviceChecks() []Check {
	return []Check{
		{ID: checkOfDevices, Layer: L0, Reads: "/sys/class/infiniband", Rule: "FAIL without a device",
			Why: "the kernel has no RDMA device, so nothing can travel over RDMA",
			Fix: "load the adapter's RDMA driver (modprobe mlx5_ib, bnxt_re or irdma) and look at: rdma link show; dmesg", host: checkPresent},
		{ID: "device.library", Layer: L0, Reads: "/etc/ld.so.cache and library folders", Rule: "FAIL without libibverbs.so.1; UNKNOWN where that cannot be seen",
			Why: "the server loads libibverbs at run time and refuses to use RDMA without it",
			Fix: "apt-get install libibverbs1 ibverbs-providers   (dnf install libibverbs)", host: checkLibrary},
		{ID: "device.driver", Layer: L0, Reads: "/sys/class/infiniband/*/device/driver", Rule: "PASS for a known adapter; WARN for an emulated device; UNKNOWN for other drivers",
			Why: "this device's PFC and loss reporting is unknown, or it is emulated and has neither",
			Fix: "use an adapter with RoCE v2 in hardware (mlx5, bnxt_re, irdma, ionic)", port: checkDriver},
		{ID: checkOfState, Layer: L1, Reads: "ports/P/state and phys_state", Rule: "PASS when ACTIVE and LinkUp; WARN when down, if another port is active and no port was named; FAIL otherwise",
			Why: "a port that is not active carries nothing",
			Fix: "ip link set {dev} up; check cable and switch port; on InfiniBand a subnet manager must run", port: checkActive},
		{ID: checkOfLayer, Layer: L1, Reads: "ports/P/link_layer", Rule: "PASS for Ethernet and InfiniBand",
			Why: "the link layer is unknown, so PFC may or may not be needed", Fix: "look at: ibv_devinfo -d {rdma}", port: checkLinkLayer},
		{ID: "port.gid", Layer: L1, Reads: "ports/P/gids and gid_attrs", Rule: "PASS with a RoCE v2 GID that is not link-local; WARN without one, if another port has one and no port was named; FAIL otherwise",
			Why: "peers cannot reach this port's queue pairs without a RoCE v2 GID for a routable address",
			Fix: "ip addr add ADDRESS/PREFIX dev {dev}; RoCE v1 only: the adapter or cma_roce_mode is set to v1", port: checkGID},
		{ID: "port.mtu", Layer: L1, Reads: "the interface's MTU, and the port's active MTU if libibverbs is available", Rule: "PASS when packets of 4096 bytes fit; WARN below; FAIL below 1024",
			Why: "smaller packets cost speed, and hosts that differ cannot talk: remote invalid request on the first large transfer",
			Fix: "ip link set {dev} mtu 9000, on every host and on the switch", port: checkMTU},
		{ID: "port.class-override", Layer: L1, Reads: "/sys/class/infiniband/*/tc/P/traffic_class", Rule: "PASS without an override or with one that maps to the lossless priority; FAIL otherwise",
			Why: "a global traffic class overrides what queue pairs ask for, and this one is not the lossless class",
			Fix: "echo -1 > /sys/class/infiniband/{rdma}/tc/{port}/traffic_class   # or {class}, if other programs rely on an override", port: checkOverride},
	}
}

func checkPresent(s *subject) answer {
	const want = wantDevice
	switch r := s.host.Devices; {
	case r.State == Absent, r.OK() && len(r.Value) == 0:
		return say(Fail, "no RDMA device", want)
	case !r.OK():
		return unread(r, want)
	}
	if empty := s.host.portless(s.opt); len(empty) > 0 {
		a := say(Unknown, "the ports of "+strings.Join(empty, ", ")+" could not be read", "ports of every device")
		a.fix = "look at: rdma link show; ls /sys/class/infiniband/*/ports; name the devices that count with --devices"
		return a
	}
	if gone := s.host.missing(s.opt); len(gone) > 0 {
		a := say(Fail, strings.Join(s.host.Devices.Value, ", "), strings.Join(gone, ", ")+", as named")
		a.fix = "name existing devices (rdma link show), as device or device:port"
		return a
	}
	return pass(strings.Join(s.host.Devices.Value, ", "))
}

func checkLibrary(s *subject) answer {
	switch r := s.host.Library; {
	case r.State == Absent:
		return say(Fail, r.Reason(), verbsSoname)
	case !r.OK():
		return unread(r, verbsSoname)
	}
	return pass(verbsSoname + " in " + s.host.Library.Value)
}

func checkDriver(s *subject) answer {
	d := s.dev.Driver
	switch {
	case s.profile.Soft:
		return say(Warn, d.Value+", emulated", "an adapter with RoCE v2 in hardware")
	case !d.OK():
		return unread(d, "a known driver")
	case s.profile.Name == "unknown":
		return say(Unknown, d.Value, "a known driver")
	}
	return pass(d.Value + " (" + s.profile.Name + "), firmware " + orReason(s.dev.Firmware))
}

func orReason(r Reading[string]) string {
	if r.OK() {
		return r.Value
	}
	return "unknown (" + r.Reason() + ")"
}

func checkActive(s *subject) answer {
	const want = "ACTIVE, LinkUp"
	if !s.port.State.OK() {
		return unread(s.port.State, want)
	}
	read := s.port.State.Value + ", " + orReason(s.port.Phys)
	if !strings.HasSuffix(s.port.State.Value, "ACTIVE") || s.port.Phys.OK() && !strings.HasSuffix(s.port.Phys.Value, "LinkUp") {
		a := say(Fail, read, want)
		if s.spare {
			a = say(Warn, read+"; objstore uses the other ports, so this one was not checked further", want)
		}
		if len(s.port.Netdev) > 0 {
			a.fix = strings.ReplaceAll("ip link set {dev} up; check cable and switch port", "{dev}", s.port.Netdev[0].Name)
		}
		return a
	}
	return pass(read + ", " + orReason(s.port.rate()))
}

func checkLinkLayer(s *subject) answer {
	switch l := s.port.LinkLayer; {
	case !l.OK():
		return unread(l, "Ethernet or InfiniBand")
	case l.Value == infiniBand:
		return pass(infiniBand + ": credit-based flow control makes its links lossless, so the PFC layers (L3, L5) do not apply and were not checked")
	case l.Value == "Ethernet":
		return pass("Ethernet")
	default:
		return say(Unknown, l.Value, "Ethernet or InfiniBand")
	}
}

func checkGID(s *subject) answer {
	if s.port.IsInfiniBand() {
		if len(s.port.GIDs) == 0 {
			a := say(Fail, "no GID", "a GID given by the subnet manager")
			a.fix = "a subnet manager has to run on the fabric (opensm, or on a switch): sminfo; ibstat {rdma}"
			return a
		}
		return pass(s.port.GIDs[0].Addr.String())
	}
	const want = "a RoCE v2 GID of an address that is not link-local"
	var usable, rest []string
	dev := "DEV"
	for _, g := range s.port.GIDs {
		if g.Netdev != "" {
			dev = g.Netdev
		}
		if g.Usable() {
			usable = append(usable, fmt.Sprintf("%s (index %d, %s)", g.Addr, g.Index, g.Netdev))
		} else {
			rest = append(rest, fmt.Sprintf("%s %s", g.Addr, g.Type))
		}
	}
	if len(usable) > 0 {
		return pass(strings.Join(usable, ", "))
	}
	read := "no GID"
	if len(rest) > 0 {
		read = "only " + strings.Join(rest, ", ")
	}
	a := say(Fail, read, want)
	if s.spare {
		a = say(Warn, read+"; objstore uses the other ports", want)
	}
	a.fix = strings.ReplaceAll("ip addr add ADDRESS/PREFIX dev {dev}; where only RoCE v1 is listed, allow v2 in the adapter's settings", "{dev}", dev)
	return a
}

// Packets of RoCE v2 carry up to this many bytes beside the payload: IP v6, UDP, BTH, the largest extended header, ICRC.
const (
	roceOverhead = 80
	fullMTU      = 4096
	jumboMTU     = 9000
	minMTU       = 1024
)

// payload is the packet size that an interface's MTU has room for: 256 to 4096, or 0.
func payload(mtu int64) int64 {
	for p := int64(fullMTU); p >= 256; p /= 2 {
		if mtu-roceOverhead >= p {
			return p
		}
	}
	return 0
}

func checkMTU(s *subject) answer {
	const want = "packets of 4096 bytes (interface MTU of at least 4200, usually 9000)"
	if s.port.IsInfiniBand() {
		return activeMTU(s.port.ActiveMTU)
	}
	worst := pass("")
	for _, n := range s.port.Netdev {
		for _, x := range append([]*Netdev{n}, n.Physical()...) {
			a := mtuOf(x, want)
			a.fix = strings.Join(n.raiseMTU(jumboMTU), "; ") + "   # on every host, after the switches"
			if a.verdict > worst.verdict || worst.read == "" {
				worst = a
			}
		}
	}
	if worst.read == "" {
		return answer{verdict: Unknown, read: "no network interface belongs to this port", want: want}
	}
	if m := s.port.ActiveMTU; m.OK() && worst.verdict == Pass {
		return activeMTU(m)
	}
	return worst
}

func mtuOf(n *Netdev, want string) answer {
	if !n.MTU.OK() {
		return unread(n.MTU, want)
	}
	p := payload(n.MTU.Value)
	read := fmt.Sprintf("%s has MTU %d: packets of %d", n.Name, n.MTU.Value, p)
	a := pass(read)
	switch {
	case p < minMTU:
		a = say(Fail, read, want)
	case p < fullMTU:
		a = say(Warn, read, want)
	}
	return a
}

func activeMTU(m Reading[int64]) answer {
	const want = "active MTU 4096"
	if !m.OK() {
		return unreadBut(m, want, "ibv_devinfo -d {rdma} -i {port} shows active_mtu")
	}
	read := fmt.Sprintf("active MTU %d", m.Value)
	if m.Value < fullMTU {
		a := say(Warn, read, want)
		a.fix = "raise the MTU of the subnet or the interface, on every host and on the switch"
		return a
	}
	return pass(read)
}
