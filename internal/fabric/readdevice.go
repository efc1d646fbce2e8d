package fabric

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"objstore/internal/verbs/bond"
)

const (
	classRDMA   = "sys/class/infiniband"
	maxGIDs     = 1024    // entries looked at of a port's table
	sampleGIDs  = 32      // unused ones in a row after which a sample looks no further; tables are filled from their begin
	maxCounters = 512     // files of hw_counters
	maxLDCache  = 4 << 20 // bytes of /etc/ld.so.cache
	verbsSoname = "libibverbs.so.1"
)

// ReadHost reads everything that this host shows, as process (0: this one) sees its limits. It never fails: what could
// not be read says so in its place.
func (s System) ReadHost(ctx context.Context, process int) *Host {
	h := s.readDevices(ctx, maxGIDs)
	h.Kernel, h.Library, h.Limits = s.Root.Text("proc/sys/kernel/osrelease"), s.library(), s.limits(process)
	s.readSubnets(h)
	if s.LLDP != nil {
		s.listen(ctx, h)
	}
	h.Skipped = append(h.Skipped, h.denied()...)
	return h
}

// readDevices reads what belongs to devices, which is all that counters and drift need. It looks no further in a table of
// GIDs than gap unused entries in a row: each entry is two files, and devices have up to 1024.
func (s System) readDevices(ctx context.Context, gap int) *Host {
	h := &Host{Name: s.Name, Own: s.Name, Taken: s.Now().UTC(), Devices: s.Root.Names(classRDMA), Skipped: []Skipped{}}
	h.Settings = s.Settings.orDefault()
	if s.Node != nil {
		h.Node = s.Node()
	}
	for _, name := range h.Devices.Value {
		h.Device = append(h.Device, s.device(ctx, name, gap))
	}
	return h
}

// library finds libibverbs: in the loader's cache, or where distributions put it.
func (s System) library() Reading[string] {
	cache := s.Root.Bytes("etc/ld.so.cache", maxLDCache)
	if cache.OK() && bytes.Contains(cache.Value, []byte(verbsSoname+"\x00")) {
		return measured("/etc/ld.so.cache")
	}
	for _, dir := range []string{"usr/lib/x86_64-linux-gnu", "usr/lib/aarch64-linux-gnu", "usr/lib64", "lib64", "usr/lib", "usr/local/lib"} {
		if s.Root.There(dir + "/" + verbsSoname) {
			return measured("/" + dir + "/" + verbsSoname)
		}
	}
	if cache.State == Denied || cache.State == Failed {
		return Reading[string]{State: cache.State, Why: cache.Why + ", and " + verbsSoname + " is not in the usual folders"}
	}
	return Reading[string]{State: Absent, Why: verbsSoname + " is neither in /etc/ld.so.cache nor in the usual folders"}
}

func (s System) device(ctx context.Context, name string, gap int) *Device {
	dir := classRDMA + "/" + name
	d := &Device{Name: name, Driver: s.Root.Base(dir + "/device/driver"), Firmware: s.Root.Text(dir + "/fw_ver")}
	if !d.Driver.OK() && s.Root.There(dir+"/parent") {
		d.Driver = measured(driverRXE) // only rxe names its interface there
	}
	d.PCI = s.pci(dir + "/device")
	ports := s.Root.Names(dir + "/ports")
	for _, p := range ports.Value {
		if n, err := strconv.Atoi(p); err == nil {
			d.Port = append(d.Port, s.port(ctx, d, n, gap))
		}
	}
	return d
}

const driverRXE = "rdma_rxe"

func (s System) port(ctx context.Context, d *Device, number, gap int) *Port {
	dir := fmt.Sprintf("%s/%s/ports/%d", classRDMA, d.Name, number)
	p := &Port{Number: number, State: s.Root.Text(dir + "/state"), Phys: s.Root.Text(dir + "/phys_state"),
		LinkLayer: s.Root.Text(dir + "/link_layer"), Rate: s.Root.Text(dir + "/rate"),
		Class:    s.Root.Text(fmt.Sprintf("%s/%s/tc/%d/traffic_class", classRDMA, d.Name, number)),
		Lifespan: s.Root.Int(dir + "/hw_counters/lifespan")}
	p.GIDs = s.gids(dir, gap)
	if sysfs, err := fs.Sub(s.Root.fsys, "sys"); err == nil {
		p.BondMbps = bond.Mbps(sysfs, d.Name, number)
	}
	p.Counters = s.counters(dir + "/hw_counters")
	if s.Verbs != nil {
		p.ActiveMTU = ask(fmt.Sprintf("active MTU of %s/%d", d.Name, number), func() (int64, error) {
			n, err := s.Verbs.ActiveMTU(d.Name, number)
			return int64(n), err
		})
	} else {
		p.ActiveMTU = Reading[int64]{Why: "active MTU: the verbs library was not asked"}
	}
	for _, name := range s.netdevs(d.Name, p) {
		n, err := s.netdev(ctx, name)
		if err != nil {
			n = &Netdev{Name: name, Kind: "unknown", State: missing[string]("interface", err)}
			n.DCB = failed[DCB]("%v", err)
		}
		p.Netdev = append(p.Netdev, n)
	}
	return p
}

// gids reads the used entries. An unused one has no type (EINVAL).
func (s System) gids(dir string, gap int) []GID {
	var out []GID
	unused := 0
	names := s.Root.Names(dir + "/gids")
	for _, name := range names.Value {
		i, err := strconv.Atoi(name)
		if err != nil || i >= maxGIDs {
			continue
		}
		// Tables have hundreds of entries, few of them used.
		addr, err := netip.ParseAddr(s.Root.Text(dir + "/gids/" + name).Value)
		if err != nil || addr.IsUnspecified() {
			if unused++; unused >= gap {
				break
			}
			continue
		}
		unused = 0
		kind := s.Root.Text(dir + "/gid_attrs/types/" + name)
		out = append(out, GID{Index: i, Addr: addr.Unmap(), Type: kind.Value, Netdev: s.Root.Text(dir + "/gid_attrs/ndevs/" + name).Value})
	}
	return out
}

// netdevs names the interfaces of a port: those that its RoCE v2 GIDs belong to, those of any GID, or the device's own.
func (s System) netdevs(device string, p *Port) []string {
	var v2, anyType []string
	for _, g := range p.GIDs {
		if g.Netdev == "" {
			continue
		}
		if g.Type == gidRoCEv2 && !slices.Contains(v2, g.Netdev) {
			v2 = append(v2, g.Netdev)
		}
		if !slices.Contains(anyType, g.Netdev) {
			anyType = append(anyType, g.Netdev)
		}
	}
	if len(v2) > 0 {
		return v2
	}
	if len(anyType) > 0 {
		return anyType
	}
	if p.IsInfiniBand() {
		return nil
	}
	if parent := s.Root.Text(classRDMA + "/" + device + "/parent"); parent.OK() {
		return []string{parent.Value}
	}
	return s.Root.Names(classRDMA + "/" + device + "/device/net").Value
}

// counters reads every file of a folder of counters. One that cannot be read is left out: it was not measured.
func (s System) counters(dir string) Reading[map[string]uint64] {
	return then(s.Root.Names(dir), func(names []string) Reading[map[string]uint64] {
		out := map[string]uint64{}
		for _, name := range names[:min(len(names), maxCounters)] {
			if name == "lifespan" {
				continue
			}
			text := s.Root.Text(dir + "/" + name)
			if n, err := strconv.ParseUint(text.Value, 10, 64); text.OK() && err == nil {
				out[name] = n
			}
		}
		return measured(out)
	})
}

// denied lists what was not read for want of root.
func (h *Host) denied() []Skipped {
	var out []Skipped
	seen := map[string]bool{}
	note := func(what string, state State, why string) {
		if state == Denied && !seen[what+why] {
			seen[what+why] = true
			out = append(out, Skipped{what, why})
		}
	}
	for _, d := range h.Device {
		note("PCIe read request size, relaxed ordering and ACS of "+d.Name, d.PCI.ReadReq.State, d.PCI.ReadReq.Why)
		for _, p := range d.Port {
			for _, n := range p.Netdev {
				if v := n.Tag(); v != nil {
					note("VLAN priorities of "+n.Name, v.Egress.State, v.Egress.Why)
				}
				for _, phys := range n.Physical() {
					note("LLDP frames of the switch on "+phys.Name, phys.Switch.State, phys.Switch.Why)
				}
			}
		}
	}
	note("limits of process "+h.Limits.Process, h.Limits.Memlock.State, h.Limits.Memlock.Why)
	return out
}

// Facts are the parts of the configuration that a verdict rests on, by name. Counters and states are not among them.
// What could not be read is there too, as the reason's kind; a host without devices has that as its one fact.
func (h *Host) Facts() map[string]string {
	out := map[string]string{}
	if len(h.Device) == 0 {
		if out["devices"] = "none"; !h.Devices.OK() && h.Devices.State != Absent {
			out["devices"] = fact(other[string](h.Devices))
		}
	}
	for _, d := range h.Device {
		out[d.Name+" firmware"] = fact(d.Firmware)
		if d.PCI.Width.OK() {
			out[d.Name+" pcie"] = fmt.Sprintf("x%d %s", d.PCI.Width.Value, d.PCI.Speed.Value)
		}
		for _, p := range d.Port {
			port := portName(d, p) + " "
			out[port+"rate"] = fact(p.Rate)
			if class, forced := p.forcedClass(); forced {
				out[port+"class override"] = strconv.Itoa(class)
			}
			var gids []string
			for _, g := range p.GIDs {
				if g.Usable() {
					gids = append(gids, g.Addr.String())
				}
			}
			slices.Sort(gids)
			out[port+"gids"] = strings.Join(slices.Compact(gids), " ")
			for _, n := range p.Netdev {
				out[n.Name+" mtu"] = fact(then(n.MTU, func(mtu int64) Reading[string] { return measured(strconv.FormatInt(mtu, 10)) }))
				if b := n.bond(); b != nil {
					out[b.Name+" bond"] = fact(b.Bond.Mode) + " " + fact(b.Bond.HashPolicy)
				}
				for _, phys := range n.Physical() {
					phys.facts(out)
				}
			}
		}
	}
	return printableFacts(out)
}

// fact is a reading as a part of the configuration.
func fact(r Reading[string]) string {
	if !r.OK() {
		return "(" + r.State.String() + ")"
	}
	return r.Value
}

func (n *Netdev) facts(out map[string]string) {
	if !n.DCB.OK() {
		out[n.Name+" dcb"] = n.DCB.State.String()
		return
	}
	out[n.Name+" trust"] = n.trust()
	if p := n.DCB.Value.PFC; p != nil {
		out[n.Name+" pfc"] = join(p.Priorities())
	}
	mapped, _ := n.DCB.Value.DSCPs()
	var pairs []string
	for d := range uint8(dscpCount) {
		if p, ok := mapped[d]; ok {
			pairs = append(pairs, fmt.Sprintf("%d:%d", d, p))
		}
	}
	out[n.Name+" dscp"] = strings.Join(pairs, " ")
	if b := n.DCB.Value.Buffer; b != nil {
		out[n.Name+" buffer"] = fmt.Sprint(b.Of, b.Size)
	}
	if n.Storm.OK() {
		out[n.Name+" storm prevention"] = stormText(n.Storm.Value)
	}
	if n.ECN.OK() {
		out[n.Name+" ecn"] = fmt.Sprint(n.ECN.Value.NP, n.ECN.Value.RP)
	}
}
