package clientport

import (
	"errors"
	"fmt"
	"net/netip"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

// ErrInfiniBandOff is the reason for skipping an InfiniBand port when only Ethernet is served.
var ErrInfiniBandOff = errors.New("clients on InfiniBand are served only with OBJ_S3_RDMA_INFINIBAND=trusted")

// Name identifies a port, and optionally the only address that it may send from.
type Name struct {
	Device string
	Number int // from 1; Find expands 0 to every port of the device
	Addr   netip.Addr
}

func (n Name) String() string { return fmt.Sprintf("%s:%d", n.Device, n.Number) }

// Found is the result of Find.
type Found struct {
	Ports   []Name
	Active  []verbs.DeviceInfo // the devices of the ports that are up, for NUMA placement
	Skipped []error            // why each other port is not used
}

// Find lists the ports to open: those in want, or all of the host's if want is empty. A port that is down is included,
// because it may come up later. An active port without an address is skipped.
//
// The error wraps verbs.ErrNoDevice if an entry of want has no usable port. Skipping a port for ethernetOnly is never an error.
func Find(lib adapter.Opener, want []Name, ethernetOnly bool) (Found, error) {
	named := len(want) > 0
	if !named {
		known, err := lib.Devices()
		if err != nil {
			return Found{}, err
		}
		for _, d := range known {
			want = append(want, Name{Device: d.Name})
		}
	}
	var found Found
	for _, w := range want {
		before := len(found.Ports)
		skipped := found.add(lib, w, ethernetOnly)
		if why := errors.Join(skipped...); named && len(found.Ports) == before && !errors.Is(why, ErrInfiniBandOff) {
			return Found{}, Found{Skipped: skipped}.Err()
		}
		found.Skipped = append(found.Skipped, skipped...)
	}
	return found, nil
}

// Err returns nil if a port was found. Otherwise it wraps verbs.ErrNoDevice and the reason for each skipped port.
func (f Found) Err() error {
	const op = "clientport.Find"
	switch {
	case len(f.Ports) > 0:
		return nil
	case len(f.Skipped) == 0:
		return oerr.Errorf(op, oerr.Unavailable, "%w: no adapter with RoCE or InfiniBand", verbs.ErrNoDevice)
	}
	reasons := errors.Join(f.Skipped...)
	if errors.Is(reasons, verbs.ErrNoDevice) {
		return oerr.E(op, oerr.Unavailable, reasons)
	}
	return oerr.Errorf(op, oerr.Unavailable, "%w: %w", verbs.ErrNoDevice, reasons)
}

// add appends the usable ports that want names, and returns why the others are skipped.
func (f *Found) add(lib adapter.Opener, want Name, ethernetOnly bool) (skipped []error) {
	dev, err := lib.Open(want.Device)
	if err != nil {
		return []error{err}
	}
	defer func() { _ = dev.Close() }() // nothing was created on it
	if dev.Info().Transport != verbs.TransportIB {
		return []error{fmt.Errorf("%s speaks iWARP, expected RoCE or InfiniBand", want.Device)}
	}
	name, last := want, want.Number
	if want.Number == 0 {
		name.Number, last = 1, dev.Limits().Ports
	}
	for ; name.Number <= last; name.Number++ {
		port, err := dev.Port(name.Number)
		switch {
		case err != nil:
		case ethernetOnly && port.LinkLayer == verbs.LinkInfiniBand:
			err = fmt.Errorf("%s: %w", name, ErrInfiniBandOff)
		case port.State == verbs.PortActive:
			if _, err = sourceGIDs(dev, name, port); err == nil {
				f.Active = append(f.Active, dev.Info())
			}
		}
		if err != nil {
			skipped = append(skipped, err)
			continue
		}
		f.Ports = append(f.Ports, name)
	}
	return skipped
}
