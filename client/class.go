package client

import (
	"context"
	"fmt"

	"objstore/internal/fabric"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

const maxServiceLevel = 15

// class is the traffic class and service level of the packets that the client sends. A PUT's body is among them, as READ
// responses. A value is fabric.Auto if neither the Config nor the host gives it.
type class struct {
	trafficClass, serviceLevel int
	warning                    error // why the host gives none
}

// classResolver is fabric.ResolveClass.
type classResolver func(ctx context.Context, netdev string, trafficClass, serviceLevel int) (fabric.Class, error)

// resolveClass fills what cfg leaves open from the lossless class of the GID's network interface.
func resolveClass(ctx context.Context, resolve classResolver, cfg Config, gid verbs.GIDEntry) class {
	c := class{trafficClass: orAuto(cfg.TrafficClass), serviceLevel: orAuto(cfg.ServiceLevel)}
	if gid.Type == verbs.GIDTypeIB || gid.NetDev == "" {
		return c
	}
	host, err := resolve(ctx, gid.NetDev, c.trafficClass, c.serviceLevel)
	if err != nil {
		c.warning = fmt.Errorf("found no lossless traffic class on %s: %w", gid.NetDev, err)
		return c
	}
	return class{trafficClass: host.TrafficClass, serviceLevel: host.ServiceLevel}
}

func orAuto(value *uint8) int {
	if value == nil {
		return fabric.Auto
	}
	return int(*value)
}

// mark sets the class of a path. The server's values fill what is still open.
func (c class) mark(path verbs.Path, server rdma.PathOptions) verbs.Path {
	path.TrafficClass, path.SL = server.TrafficClass, server.ServiceLevel
	if c.trafficClass != fabric.Auto {
		path.TrafficClass = uint8(c.trafficClass)
	}
	if c.serviceLevel != fabric.Auto {
		path.SL = uint8(c.serviceLevel)
	}
	return path
}

// ClassWarning says why the host's lossless class could not be found, or is nil. Without that class, and without
// Config.TrafficClass, RC connections use the server's class and the DC target uses class 0.
func (c *Client) ClassWarning() error {
	if c.adapter == nil {
		return nil
	}
	return c.adapter.class.warning
}
