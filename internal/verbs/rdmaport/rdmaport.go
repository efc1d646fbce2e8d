// Package rdmaport finds the RDMA ports that a setting selects, and the addresses that they can
// send from.
//
// The internode transport, the S3 server and the client all start from a selection such as
// "mlx5_0:1@10.0.0.1", or from none, and must agree on what it means. They differ only in what
// more they ask of a port: the client needs a link now, while a server also keeps a port that may
// come up later. Scan takes that rule as a function.
//
// The invariant: Scan returns every selected port, either usable or with the reason why it is not,
// and leaves no device open. The package has no state, and imports no transport.
package rdmaport

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// ErrIWARP is why no port of an iWARP adapter is usable.
var ErrIWARP = errors.New("speaks iWARP, expected RoCE or InfiniBand")

// Device is the part of an open device that the package uses.
type Device interface {
	Limits() verbs.Limits
	Port(number int) (verbs.Port, error)
	GIDs(port int) ([]verbs.GIDEntry, error)
	Close() error
}

// Library is a *verbs.Library, or a wrapper of one.
type Library[D Device] interface {
	Devices() ([]verbs.DeviceInfo, error)
	Open(name string) (D, error)
}

// Name selects ports. The zero Name selects all ports of the host.
type Name struct {
	Device string     // empty: every device
	Number int        // from 1; 0: every port of the device
	Addr   netip.Addr // if valid, the only address that the port may send from
}

func (n Name) String() string {
	s := fmt.Sprintf("%s:%d", n.Device, n.Number)
	if n.Addr.IsValid() {
		s += "@" + n.Addr.String()
	}
	return s
}

// Port is one selected port.
type Port struct {
	Name Name // with Device and Number set
	Info verbs.DeviceInfo
	Attr verbs.Port
	Err  error // why the port is not usable
}

// Scan lists the ports that want selects, by device and then by number. For each RoCE or InfiniBand
// port it calls accept, whose result becomes Port.Err; the device is open only during that call.
// A device that cannot be opened, or speaks iWARP, is listed as one unusable port.
//
// The error wraps verbs.ErrNoDevice if want names a device that the host does not have.
func Scan[D Device](lib Library[D], want Name, accept func(D, Port) error) ([]Port, error) {
	devices, err := lib.Devices()
	if err != nil {
		return nil, err
	}
	var ports []Port
	for _, info := range devices {
		if want.Device == "" || want.Device == info.Name {
			ports = append(ports, scanDevice(lib, info, want, accept)...)
		}
	}
	if want.Device != "" && len(ports) == 0 {
		return nil, oerr.E("rdmaport.Scan", oerr.Unavailable, verbs.NoSuchDevice(want.Device, devices))
	}
	return ports, nil
}

func scanDevice[D Device](lib Library[D], info verbs.DeviceInfo, want Name, accept func(D, Port) error) []Port {
	p := Port{Name: Name{info.Name, cmp.Or(want.Number, 1), want.Addr}, Info: info}
	if info.Transport != verbs.TransportIB {
		p.Err = fmt.Errorf("%s %w", info.Name, ErrIWARP)
		return []Port{p}
	}
	dev, err := lib.Open(info.Name)
	if err != nil {
		p.Err = err
		return []Port{p}
	}
	defer func() { _ = dev.Close() }() // nothing was created on it
	var ports []Port
	for last := cmp.Or(want.Number, dev.Limits().Ports, 1); p.Name.Number <= last; p.Name.Number++ {
		if p.Attr, p.Err = dev.Port(p.Name.Number); p.Err == nil {
			p.Err = accept(dev, p)
		}
		ports = append(ports, p)
	}
	return ports
}

// Kind returns the type of GID that a port sends from.
func Kind(port verbs.Port) verbs.GIDType {
	if port.LinkLayer == verbs.LinkInfiniBand {
		return verbs.GIDTypeIB
	}
	return verbs.GIDTypeRoCEv2
}

// Addresses reads a port's GID table and applies Usable. If no entry is left, the error wraps
// verbs.ErrNoGID and lists the table.
func Addresses(dev Device, name Name, port verbs.Port) ([]verbs.GIDEntry, error) {
	table, err := dev.GIDs(name.Number)
	if err != nil {
		return nil, err
	}
	if usable := Usable(table, Kind(port), name.Addr); len(usable) > 0 {
		return usable, nil
	}
	fix := "give the port an address that is not link-local"
	if name.Addr.IsValid() {
		fix = "give the port that address, or name another"
	}
	var lines []string
	for _, e := range table {
		lines = append(lines, e.String())
	}
	return nil, oerr.Errorf("rdmaport.Addresses", oerr.Unavailable, "device %s: 0 addresses fit (%w): %s; its table is: %s",
		name, verbs.ErrNoGID, fix, cmp.Or(strings.Join(lines, "; "), "empty"))
}

// Usable returns the entries of one type that a port can send from, IPv4 first and otherwise in the
// table's order. If only is valid, that is the first entry with this address. If not, link-local
// addresses on Ethernet are left out, because they reach nobody beyond the link.
func Usable(table []verbs.GIDEntry, kind verbs.GIDType, only netip.Addr) []verbs.GIDEntry {
	var v4, v6 []verbs.GIDEntry
	for _, e := range table {
		switch {
		case e.Type != kind || e.GID.IsZero():
		case only.IsValid() && e.GID == verbs.GIDFromAddr(only):
			return []verbs.GIDEntry{e}
		case only.IsValid() || (kind != verbs.GIDTypeIB && e.GID.LinkLocal()):
		case e.GID.Addr().Is4():
			v4 = append(v4, e)
		default:
			v6 = append(v6, e)
		}
	}
	return slices.Concat(v4, v6)
}
