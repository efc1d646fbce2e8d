package verbs

import (
	"errors"
	"fmt"
	"math/bits"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/internal/verbs/bond"
)

// MTU is a path MTU in the encoding of the verbs: 1 is 256 bytes, each step doubles, 5 is 4096. 0 is none.
type MTU uint8

// Bytes is the payload of a packet.
func (m MTU) Bytes() int {
	if m < 1 || m > 5 {
		return 0
	}
	return 128 << m
}

// MTUOf is the largest MTU of at most n bytes; 0 where n is below 256.
func MTUOf(n int) MTU {
	for m := MTU(5); m > 0; m-- {
		if m.Bytes() <= n {
			return m
		}
	}
	return 0
}

// PortState is a port's logical state. Only an active port carries data.
type PortState int32

// PortActive is the one state in which a port carries data.
const PortActive PortState = portActive

// PortDown is the state of a port without a link.
const PortDown PortState = 1

func (s PortState) String() string {
	names := [...]string{"no change", "down", "init", "armed", "active", "active, deferred"}
	if s >= 0 && int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("state %d", int32(s))
}

// LinkLayer is what is below the transport.
type LinkLayer uint8

const (
	LinkInfiniBand LinkLayer = linkInfiniBand
	LinkEthernet   LinkLayer = linkEthernet
)

func (l LinkLayer) String() string {
	switch l {
	case LinkInfiniBand:
		return "InfiniBand"
	case LinkEthernet:
		return "Ethernet"
	}
	return fmt.Sprintf("link layer %d", uint8(l))
}

// Port is a port's state at one moment.
type Port struct {
	Number    int
	State     PortState
	LinkLayer LinkLayer
	MaxMTU    MTU    // of the adapter
	ActiveMTU MTU    // of the link as it is set now
	MaxMsg    uint32 // bytes of one work request: 8 MiB on rxe, 1 GiB or more on hardware
	GIDs      int    // size of the GID table
	PKeys     int    // size of the P_Key table
	LID       uint16 // InfiniBand: the port's address in its subnet; 0 on Ethernet
	SMLID     uint16 // InfiniBand: of the subnet manager
	LMC       uint8  // InfiniBand: the port answers 2^LMC LIDs
	SMSL      uint8  // InfiniBand: service level to the subnet manager
	Mbps      int    // nominal rate in Mbit/s; 0 is unknown

	// GRHRequired is set if every path from and to the port needs a global route header, as on InfiniBand virtual functions.
	GRHRequired bool
}

// Port reads the state of a port, numbered from 1.
func (d *Device) Port(number int) (Port, error) {
	const op = "verbs.Port"
	if err := d.node.enter(op, nounCall); err != nil {
		return Port{}, err
	}
	defer d.node.leave(nounCall)
	if number < 1 || number > d.limits.Ports {
		return Port{}, oerr.Errorf(op, oerr.InvalidArgument, "port %d of %s, expected 1 to %d", number, d.info.Name, d.limits.Ports)
	}
	b, err := d.lib.arena.get(sizePortAttr)
	if err != nil {
		return Port{}, oerr.E(op, oerr.Unavailable, err)
	}
	defer d.lib.arena.put(b)
	if e := d.lib.status(d.lib.sym.queryPort, d.ptr, uintptr(number), b.addr); e != 0 {
		return Port{}, failed(op, e)
	}
	p := Port{
		Number: number, State: PortState(b.int(portState)), LinkLayer: LinkLayer(b.u8(portLinkLayer)),
		MaxMTU: MTU(b.u32(portMaxMTU)), ActiveMTU: MTU(b.u32(portActiveMTU)), MaxMsg: b.u32(portMaxMsg),
		GIDs: b.int(portGIDLen), PKeys: int(b.u16(portPKeyLen)), LID: b.u16(portLID), SMLID: b.u16(portSMLID),
		LMC: b.u8(portLMC), SMSL: b.u8(portSMSL), Mbps: rate(b.u8(portWidth), b.u8(portSpeed)),
		GRHRequired: b.u8(portFlags)&portNeedsGRH != 0,
	}
	if p.LinkLayer == linkUnspecified {
		p.LinkLayer = LinkInfiniBand // drivers older than Ethernet
	}
	if p.LinkLayer == LinkEthernet && p.State == PortActive { // the port of a hardware bond reports one member's rate
		p.Mbps = max(p.Mbps, bond.Mbps(os.DirFS(string(d.lib.sys)), d.info.Name, number))
	}
	return p, nil
}

// rate multiplies lanes by the nominal rate of one (IBTA Vol. 1, 14.2.5.6; kernel enum ib_port_speed).
func rate(width, speed uint8) int {
	lanes := map[uint8]int{1: 1, 2: 4, 4: 8, 8: 12, 16: 2}
	lane := map[uint8]int{1: 2500, 2: 5000, 4: 10000, 8: 10000, 16: 14000, 32: 25000, 64: 50000, 128: 100000}
	return lanes[width] * lane[speed]
}

// GIDs reads the used entries of a port's GID table.
func (d *Device) GIDs(port int) ([]GIDEntry, error) {
	const op = "verbs.GIDs"
	p, err := d.Port(port)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	var out []GIDEntry
	if d.lib.sym.queryGIDTable != 0 {
		out, err = d.gidTable(p)
	}
	if d.lib.sym.queryGIDTable == 0 || errors.Is(err, unix.EINVAL) { // EINVAL: more entries are in use than one query returns
		if out, err = d.lib.sys.gids(d.info.Name, port); err != nil {
			err = oerr.E(op, oerr.Unavailable, err)
		}
	}
	for i := range out {
		if p.LinkLayer == LinkInfiniBand {
			out[i].Type = GIDTypeIB // sysfs calls it "IB/RoCE v1" for either
		}
	}
	return out, err
}

// maxGIDQuery is the most entries that one query may ask for: the length of an ioctl attribute has 16 bits.
const maxGIDQuery = (1<<16 - 1) / sizeGIDEntry

// gidTable asks the library, which takes one system call for the whole table.
func (d *Device) gidTable(p Port) ([]GIDEntry, error) {
	const op = "verbs.GIDs"
	if err := d.node.enter(op, nounCall); err != nil {
		return nil, err
	}
	defer d.node.leave(nounCall)
	room := min(max(p.GIDs, 1)*max(d.limits.Ports, 1), maxGIDQuery) // the table of every port
	b, err := d.lib.arena.get(room * sizeGIDEntry)
	if err != nil {
		return nil, oerr.E(op, oerr.Unavailable, err)
	}
	defer d.lib.arena.put(b)
	n := int(int64(call(d.lib.sym.queryGIDTable, d.ptr, b.addr, uintptr(room), 0, sizeGIDEntry)))
	if n < 0 {
		return nil, failed(op, errno(-n))
	}
	var out []GIDEntry
	names := map[uint32]string{}
	for i := range min(n, room) {
		off := i * sizeGIDEntry
		if int(b.u32(off+gidPort)) != p.Number {
			continue
		}
		e := GIDEntry{Index: int(b.u32(off + gidIndex)), Type: GIDType(b.u32(off + gidType))}
		copy(e.GID[:], b.bytes()[off+gidValue:])
		if ifindex := b.u32(off + gidIfindex); ifindex != 0 {
			if _, asked := names[ifindex]; !asked {
				names[ifindex] = interfaceName(int(ifindex))
			}
			e.NetDev = names[ifindex]
		}
		out = append(out, e)
	}
	return out, nil
}

func interfaceName(index int) string {
	ifi, err := net.InterfaceByIndex(index)
	if err != nil {
		return "" // gone, or in another network namespace
	}
	return ifi.Name
}

// ErrNoGID: the port has no entry of the value and type that was asked for.
var ErrNoGID = errors.New("no such GID")

// FindGID resolves a value to its index now: indexes move when addresses and links come and go. On Ethernet the same
// value may be there as RoCE v1 and v2, so the type is part of the question. The error lists the table.
func (d *Device) FindGID(port int, gid GID, kind GIDType) (GIDEntry, error) {
	table, err := d.GIDs(port)
	if err != nil {
		return GIDEntry{}, err
	}
	return findGID(table, d.info.Name, port, gid, kind)
}

func findGID(table []GIDEntry, device string, port int, gid GID, kind GIDType) (GIDEntry, error) {
	lines := make([]string, 0, len(table))
	for _, e := range table {
		if e.GID == gid && e.Type == kind {
			return e, nil
		}
		lines = append(lines, e.String())
	}
	return GIDEntry{}, oerr.E("verbs.FindGID", oerr.Unavailable, fmt.Errorf("%w: %s port %d has no %s entry for %s; its table is: %s",
		ErrNoGID, device, port, kind, gid, strings.Join(lines, "; ")))
}

// PKey reads an entry of a port's P_Key table: the membership bit and 15 bits of partition. 0 is an unused entry.
func (d *Device) PKey(port, index int) (uint16, error) {
	const op = "verbs.PKey"
	if err := d.node.enter(op, nounCall); err != nil {
		return 0, err
	}
	defer d.node.leave(nounCall)
	b, err := d.lib.arena.get(blockSize)
	if err != nil {
		return 0, oerr.E(op, oerr.Unavailable, err)
	}
	defer d.lib.arena.put(b)
	if e := d.lib.status(d.lib.sym.queryPKey, d.ptr, uintptr(port), uintptr(index), b.addr); e != 0 {
		return 0, failed(op, e)
	}
	return bits.ReverseBytes16(b.u16(0)), nil
}
