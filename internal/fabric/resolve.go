package fabric

import (
	"context"

	"objstore/internal/oerr"
)

// Auto asks ResolveClass to take a value from the host's configuration.
const Auto = -1

const (
	maxTrafficClass = 255
	maxServiceLevel = 15
)

// ResolveClass returns the traffic class (0 to 255) and service level (0 to 15) for queue pairs that send through netdev.
// Explicit values are returned unchanged. An Auto traffic class is the host's lossless class. An Auto service level is the
// priority that the host gives the traffic class, or 0 if the host does not report one. An empty netdev stands for an
// InfiniBand port, where Auto is 0.
//
// The errors are those of LosslessClass, for an Auto traffic class only, and InvalidArgument for a value out of range.
// The Class is usable even with an error: whatever could not be resolved is 0.
func ResolveClass(ctx context.Context, netdev string, trafficClass, serviceLevel int) (Class, error) {
	return Live().ResolveClass(ctx, netdev, trafficClass, serviceLevel)
}

// ResolveClass is like the function ResolveClass, for the host that s describes.
func (s System) ResolveClass(ctx context.Context, netdev string, trafficClass, serviceLevel int) (Class, error) {
	const op = "fabric.ResolveClass"
	if trafficClass < Auto || trafficClass > maxTrafficClass {
		return Class{}, oerr.Errorf(op, oerr.InvalidArgument, "read traffic class %d, expected auto or 0 to %d", trafficClass, maxTrafficClass)
	}
	if serviceLevel < Auto || serviceLevel > maxServiceLevel {
		return Class{}, oerr.Errorf(op, oerr.InvalidArgument, "read service level %d, expected auto or 0 to %d", serviceLevel, maxServiceLevel)
	}
	if netdev == "" {
		return explicitClass(trafficClass, serviceLevel), nil
	}
	ctx, cancel := context.WithTimeout(ctx, kernelTimeout)
	defer cancel()
	n, err := s.netdev(ctx, netdev)
	switch {
	case err == nil:
		c, err := n.resolve(trafficClass, serviceLevel)
		if oerr.Is(err, oerr.InvalidArgument) {
			err = oerr.Errorf(op, oerr.InvalidArgument, "%s (objstore pfc-check host prints the fix)", oerr.Message(err))
		}
		return c, err
	case trafficClass == Auto:
		return explicitClass(trafficClass, serviceLevel), oerr.E(op, oerr.Unavailable, err)
	}
	return explicitClass(trafficClass, serviceLevel), nil
}

// explicitClass keeps the explicit values and uses 0 for Auto.
func explicitClass(trafficClass, serviceLevel int) Class {
	trafficClass = max(trafficClass, 0)
	return Class{DSCP: trafficClass >> 2, TrafficClass: trafficClass, ServiceLevel: max(serviceLevel, 0)}
}

// resolve is ResolveClass for an interface that has been read.
func (n *Netdev) resolve(trafficClass, serviceLevel int) (Class, error) {
	c := explicitClass(trafficClass, serviceLevel)
	lossless, err := n.class()
	switch {
	case trafficClass == Auto && err != nil:
		return c, err
	case trafficClass == Auto:
		c = lossless
	case err == nil && lossless.Tagged: // the traffic class does not select the priority
		c.Priority = lossless.Priority
		c.DSCP = -1
		c.Tagged = true
	default:
		c.Priority = n.priorityOfDSCP(c.DSCP)
	}
	c.ServiceLevel = serviceLevel
	if serviceLevel == Auto {
		c.ServiceLevel = c.Priority
	}
	return c, nil
}

// priorityOfDSCP returns the priority that all physical interfaces map a DSCP to, or 0 if they differ or do not trust DSCP.
func (n *Netdev) priorityOfDSCP(dscp int) int {
	prio := 0
	for i, p := range n.Physical() {
		mapped, _ := p.DCB.Value.DSCPs()
		to := int(mapped[uint8(dscp)])
		if p.trust() != trustDSCP || (i > 0 && to != prio) {
			return 0
		}
		prio = to
	}
	return prio
}
