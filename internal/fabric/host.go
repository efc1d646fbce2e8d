package fabric

import (
	"cmp"
	"iter"
	"net/netip"
	"strconv"
	"time"
)

// Host is what one host shows. It is judged by checks and travels from agents as JSON.
type Host struct {
	Name    string            `json:"name"`     // in reports
	Own     string            `json:"own_name"` // what the host calls itself: facts are kept under it
	Kernel  Reading[string]   `json:"kernel"`
	Taken   time.Time         `json:"taken"`
	Library Reading[string]   `json:"library"` // where libibverbs is
	Devices Reading[[]string] `json:"device_names"`
	Device  []*Device         `json:"devices"`
	Limits  Limits            `json:"limits"`
	Skipped []Skipped         `json:"skipped"`        // what was not read for want of root
	Node    *NodeFacts        `json:"node,omitempty"` // of a running node

	Settings *Settings `json:"settings,omitempty"` // nil from older agents and nodes
}

// own is the host's own name, or where an older agent did not say, that of reports.
func (h *Host) own() string {
	return printable(cmp.Or(h.Own, h.Name), maxName)
}

// ports goes through all ports with their devices.
func (h *Host) ports() iter.Seq2[*Device, *Port] {
	return func(yield func(*Device, *Port) bool) {
		for _, d := range h.Device {
			for _, p := range d.Port {
				if !yield(d, p) {
					return
				}
			}
		}
	}
}

// portName is how a port is called in reports.
func portName(d *Device, p *Port) string { return d.Name + "/" + strconv.Itoa(p.Number) }

// Skipped is a fact that was not read because this process may not.
type Skipped struct {
	What string `json:"what"`
	Why  string `json:"why"`
}

// Limits are what bounds a process and the machine.
type Limits struct {
	Process   string          `json:"process"`  // whose limits: "self", or a process id
	Memlock   Reading[uint64] `json:"memlock"`  // bytes, soft limit; unlimitedBytes is no limit
	LockAny   Reading[bool]   `json:"lock_any"` // CAP_IPC_LOCK: memlock does not count
	Nofile    Reading[uint64] `json:"nofile"`
	HugeFree  Reading[int64]  `json:"huge_free"`  // free huge pages of 2 MiB
	HugeTotal Reading[int64]  `json:"huge_total"` // reserved huge pages of 2 MiB
	Uptime    Reading[int64]  `json:"uptime_s"`
	NUMANodes Reading[int64]  `json:"numa_nodes"`
	LLDPAD    Reading[bool]   `json:"lldpad"` // lldpad runs and may overwrite DCB settings
}

// unlimitedBytes stands for a limit that is not there.
const unlimitedBytes = ^uint64(0)

// Device is one RDMA device.
type Device struct {
	Name     string          `json:"name"`
	Driver   Reading[string] `json:"driver"` // kernel driver
	Firmware Reading[string] `json:"firmware"`
	PCI      PCI             `json:"pci"`
	Port     []*Port         `json:"ports"`
}

// PCI is the slot of a device. Soft devices have none: every reading is Absent.
type PCI struct {
	Address   Reading[string]           `json:"address"`
	Speed     Reading[string]           `json:"speed"` // "16.0 GT/s PCIe"
	MaxSpeed  Reading[string]           `json:"max_speed"`
	Width     Reading[int64]            `json:"width"` // lanes
	MaxWidth  Reading[int64]            `json:"max_width"`
	NUMANode  Reading[int64]            `json:"numa_node"`
	IOMMU     Reading[string]           `json:"iommu"`            // type of the group: identity, DMA, DMA-FQ
	ReadReq   Reading[int64]            `json:"read_request"`     // bytes, of a memory read request
	Relaxed   Reading[bool]             `json:"relaxed_ordering"` // the function may set the Relaxed Ordering attribute
	Redirect  Reading[[]string]         `json:"acs_redirect"`     // bridges above that send peer-to-peer traffic up
	AERErrors Reading[map[string]int64] `json:"aer_errors"`       // uncorrectable errors by name, those that are not zero
}

// Port is one port of an RDMA device.
type Port struct {
	Number    int                        `json:"number"`
	State     Reading[string]            `json:"state"` // "4: ACTIVE"
	Phys      Reading[string]            `json:"phys_state"`
	LinkLayer Reading[string]            `json:"link_layer"`
	Rate      Reading[string]            `json:"rate"`                // "200 Gb/sec (4X HDR)"
	BondMbps  int                        `json:"bond_mbps,omitempty"` // rate of a hardware bond; 0 for other ports
	GIDs      []GID                      `json:"gids"`
	ActiveMTU Reading[int64]             `json:"active_mtu"`     // bytes; only the verbs library can tell
	Class     Reading[string]            `json:"class_override"` // sysfs tc/<port>/traffic_class
	Lifespan  Reading[int64]             `json:"lifespan_ms"`    // for which counters are cached
	Counters  Reading[map[string]uint64] `json:"hw_counters"`
	Netdev    []*Netdev                  `json:"netdevs"` // of its GIDs; empty on InfiniBand without IPoIB
}

// IsInfiniBand reports a port without Ethernet below it. PFC is Ethernet's.
func (p *Port) IsInfiniBand() bool { return p.LinkLayer.OK() && p.LinkLayer.Value == infiniBand }

// GID is one used entry of a port's table.
type GID struct {
	Index  int        `json:"index"`
	Addr   netip.Addr `json:"addr"`
	Type   string     `json:"type"` // "RoCE v2", "IB/RoCE v1"
	Netdev string     `json:"netdev"`
}

// Usable reports a GID that shards can travel from: RoCE v2 with an address that reaches beyond the link.
func (g GID) Usable() bool {
	return g.Type == gidRoCEv2 && !g.Addr.IsLinkLocalUnicast() && g.Addr.IsValid()
}

const gidRoCEv2 = "RoCE v2"

// Kinds of network interfaces.
const (
	KindPhysical = "physical"
	KindVLAN     = "vlan"
	KindBond     = "bond"
)

// Netdev is one network interface. DCB, ethtool and LLDP belong to physical ones; of VLANs and bonds they are read below.
type Netdev struct {
	Name  string          `json:"name"`
	Kind  string          `json:"kind"`
	State Reading[string] `json:"state"` // operstate
	MTU   Reading[int64]  `json:"mtu"`
	Speed Reading[int64]  `json:"speed_mbps"`
	VLAN  *VLAN           `json:"vlan,omitempty"`
	Lower []*Netdev       `json:"lower,omitempty"`
	Bond  Bond            `json:"bond,omitzero"`

	Subnet Reading[[]ARP] `json:"subnet,omitzero"` // this interface and the others in its subnet; empty if it is alone

	Driver    Reading[DriverInfo]        `json:"driver"`
	DCB       Reading[DCB]               `json:"dcb"`
	DCBX      Reading[uint8]             `json:"dcbx"`
	Trust     Reading[string]            `json:"trust"` // qos/trust of vendor drivers; elsewhere it follows from the APP table
	ECN       Reading[ECN]               `json:"ecn"`
	Pause     Reading[Pause]             `json:"pause"`
	PrivFlags Reading[map[string]bool]   `json:"priv_flags"`
	Storm     Reading[uint16]            `json:"storm_timeout_ms"` // for which the adapter may pause its switch
	Stats     Reading[map[string]uint64] `json:"stats"`
	Switch    Reading[Neighbour]         `json:"switch"`
}

// VLAN is what a VLAN interface adds.
type VLAN struct {
	ID     int                  `json:"id"`
	Egress Reading[map[int]int] `json:"egress"` // priority of the kernel to PCP
}

// ECN is DCQCN as vendor drivers show it, by priority: the notification point (receiver) and the reaction point (sender).
type ECN struct {
	NP [priorities]bool `json:"np"`
	RP [priorities]bool `json:"rp"`
}

// Physical returns the interfaces that frames leave by: the interface itself, or those below a VLAN or a bond.
func (n *Netdev) Physical() []*Netdev {
	if len(n.Lower) == 0 {
		return []*Netdev{n}
	}
	var out []*Netdev
	for _, l := range n.Lower {
		out = append(out, l.Physical()...)
	}
	return out
}

// Tag returns the VLAN on the way down, or nil.
func (n *Netdev) Tag() *VLAN {
	if n.VLAN != nil {
		return n.VLAN
	}
	for _, l := range n.Lower {
		if v := l.Tag(); v != nil {
			return v
		}
	}
	return nil
}
