package rdma

import (
	"context"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// Class marks packets so that the fabric treats them as lossless.
type Class struct {
	Traffic uint8 // of the address: DSCP times 4, and the ECN bits
	Service uint8 // service level of the address: PCP where packets are tagged
}

// classOf returns how packets from a GID are marked.
func (c *Config) classOf(info verbs.DeviceInfo, port verbs.Port, gid verbs.GIDEntry) (Class, error) {
	class, err := c.hostClass(info, port, gid)
	if c.ServiceLevel != nil {
		class.Service = *c.ServiceLevel
	}
	return class, err
}

// hostClass returns the traffic class and the service level that the host maps it to. InfiniBand has no such mapping.
func (c *Config) hostClass(info verbs.DeviceInfo, port verbs.Port, gid verbs.GIDEntry) (Class, error) {
	const op = "rdma.class"
	const fix = "or set OBJ_RDMA_TRAFFIC_CLASS to the DSCP of the lossless class times 4, plus 2 for ECN"
	switch {
	case port.LinkLayer == verbs.LinkInfiniBand:
		return Class{}, nil
	case c.Class != ClassAuto && c.Priority != nil:
		level, err := c.Priority(context.Background(), gid.NetDev, uint8(c.Class))
		return Class{Traffic: uint8(c.Class), Service: level}, err
	case c.Class != ClassAuto:
		return Class{Traffic: uint8(c.Class)}, nil
	case info.Soft:
		return Class{}, nil // emulated: there is no class to be in
	case gid.NetDev == "":
		return Class{}, oerr.Errorf(op, oerr.InvalidArgument, "device %s: address %s has no network interface that this process can see, "+
			"so its lossless class cannot be read; run the node in the interface's network namespace, %s", info.Name, gid.GID.Addr(), fix)
	case c.Lossless == nil:
		return Class{}, oerr.Errorf(op, oerr.InvalidArgument, "device %s: the traffic class cannot be read from this host, %s", info.Name, fix)
	}
	class, err := c.Lossless(context.Background(), gid.NetDev) // it has a time limit of its own
	if err != nil {
		return Class{}, oerr.Errorf(op, oerr.InvalidArgument, "device %s: the lossless class of %s: %w; fix that, %s", info.Name, gid.NetDev, err, fix)
	}
	return class, nil
}
