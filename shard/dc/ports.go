package dc

import (
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/internal/clientport"
)

type (
	// Class says how packets are marked.
	Class = clientport.Class
	// Classifier chooses the Class for a source GID. A Class is a Classifier that always chooses itself.
	Classifier = clientport.Classifier
	// Link describes a port's link layer, addresses and classes.
	Link = clientport.Link
	// SelfTest is the self-test record of a port.
	SelfTest = clientport.SelfTest
	// FoundPorts is the result of FindPorts.
	FoundPorts = clientport.Found
	// PathHealth remembers which ports get no answer from which clients.
	PathHealth = clientport.Health
	// PathEvent reports that a path is broken, or works again.
	PathEvent = clientport.PathEvent
	// Partition is a partition of an InfiniBand subnet.
	Partition = clientport.Partition
	// PortError names the port on which a transfer failed.
	PortError = clientport.PortError
)

// NewPathHealth returns a PathHealth for Config.Paths. onEvent may be nil; it must not block.
func NewPathHealth(onEvent func(PathEvent)) *PathHealth { return clientport.NewHealth(0, onEvent) }

// ErrInfiniBandOff is the reason for a port that Config.EthernetOnly excludes.
var ErrInfiniBandOff = clientport.ErrInfiniBandOff

// FindPorts lists the ports that can serve clients under cfg, with or without DC, and why the others cannot. It maps no memory.
func FindPorts(cfg Config) (FoundPorts, error) {
	lib, err := verbs.Load()
	if err != nil {
		return FoundPorts{}, err
	}
	return findPorts(lib, cfg)
}

func findPorts(lib *verbs.Library, cfg Config) (FoundPorts, error) {
	var want []clientport.Name
	for _, p := range cfg.Ports {
		want = append(want, clientport.Name(p))
	}
	return clientport.Find(adapter.Library{Library: lib}, want, cfg.EthernetOnly)
}

// withDC returns the ports whose adapters have DC. shard/rc may serve the others.
func (f *Fabric) withDC(found FoundPorts) ([]clientport.Name, error) {
	if err := found.Err(); err != nil {
		return nil, err
	}
	var ports []clientport.Name
	for _, p := range found.Ports {
		dev, err := f.lib.Open(p.Device)
		if err != nil {
			return nil, err
		}
		if f.direct.Supported(dev) {
			ports = append(ports, p)
		}
		if err := dev.Close(); err != nil {
			return nil, err
		}
	}
	if len(ports) == 0 {
		return nil, oerr.Errorf("dc.open", oerr.Unavailable, "%w: %w", verbs.ErrNoDevice, ErrNoDC)
	}
	return ports, nil
}

// InFlightBytesAt returns how many bytes must be in flight to keep a port of that rate busy. The
// result is bounded, whatever the rate.
func InFlightBytesAt(mbps int) int64 {
	return clientport.State{Port: verbs.Port{Mbps: mbps}}.InFlightBytes()
}
