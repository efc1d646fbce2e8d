package clientport

import (
	"errors"
	"fmt"
	"net/netip"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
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
		want = []Name{{}}
	}
	var found Found
	for _, w := range want {
		ports, err := rdmaport.Scan(lib, rdmaport.Name(w), func(dev adapter.Device, p rdmaport.Port) (err error) {
			if ethernetOnly && p.Attr.LinkLayer == verbs.LinkInfiniBand {
				return fmt.Errorf("%s: %w", Name(p.Name), ErrInfiniBandOff)
			}
			if p.Attr.State == verbs.PortActive {
				_, err = rdmaport.Addresses(dev, p.Name, p.Attr)
			}
			return err
		})
		if err != nil {
			return Found{}, err
		}
		var entry Found
		entry.add(ports)
		if err := entry.Err(); named && err != nil && !errors.Is(err, ErrInfiniBandOff) {
			return Found{}, err
		}
		found.add(ports)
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

func (f *Found) add(ports []rdmaport.Port) {
	for _, p := range ports {
		if p.Err != nil {
			f.Skipped = append(f.Skipped, p.Err)
			continue
		}
		f.Ports = append(f.Ports, Name(p.Name))
		if p.Attr.State == verbs.PortActive {
			f.Active = append(f.Active, p.Info)
		}
	}
}
