package client

import (
	"context"
	"fmt"

	"objstore/internal/fabric"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

const (
	maxServiceLevel    = 15
	trafficClassHeader = "x-amz-rdma-traffic-class"
)

// class is the traffic class and service level of the packets that the client sends. A PUT's body is among them, as READ
// responses. The Config comes first, then the node's class, and then the host's lossless class.
type class struct {
	trafficClass, serviceLevel int               // from the Config or the host, or else fabric.Auto
	classSet, levelSet         bool              // in the Config
	node                       *rdma.PathOptions // nil until a node has stated its class
	warning                    error             // why the host gives none
}

// classResolver is fabric.ResolveClass.
type classResolver func(ctx context.Context, netdev string, trafficClass, serviceLevel int) (fabric.Class, error)

// resolveClass fills what cfg leaves open from the lossless class of the GID's network interface.
func resolveClass(ctx context.Context, resolve classResolver, cfg Config, gid verbs.GIDEntry) class {
	c := class{trafficClass: orAuto(cfg.TrafficClass), serviceLevel: orAuto(cfg.ServiceLevel)}
	c.classSet, c.levelSet = cfg.TrafficClass != nil, cfg.ServiceLevel != nil
	if gid.Type == verbs.GIDTypeIB || gid.NetDev == "" {
		return c
	}
	host, err := resolve(ctx, gid.NetDev, c.trafficClass, c.serviceLevel)
	if err != nil {
		c.warning = fmt.Errorf("found no lossless traffic class on %s: %w", gid.NetDev, err)
		return c
	}
	c.trafficClass, c.serviceLevel = host.TrafficClass, host.ServiceLevel
	return c
}

func orAuto(value *uint8) int {
	if value == nil {
		return fabric.Auto
	}
	return int(*value)
}

// mark sets the class of a path.
func (c class) mark(path verbs.Path) verbs.Path {
	path.TrafficClass, path.SL = uint8(max(c.trafficClass, 0)), uint8(max(c.serviceLevel, 0))
	if c.node == nil {
		return path
	}
	if !c.classSet {
		path.TrafficClass = c.node.TrafficClass
	}
	// For another class than the node's, the host knows the priority better.
	if !c.levelSet && (path.TrafficClass == c.node.TrafficClass || c.serviceLevel == fabric.Auto) {
		path.SL = c.node.ServiceLevel
	}
	return path
}

// ClassWarning says why a port in use has no lossless class, or is nil. Neither the Config, nor a
// node, nor the host has then given one, and DC uploads use class 0. Nodes state their class at the
// first transfer, so call it after that.
func (c *Client) ClassWarning() error {
	primary := c.nodes.primary()
	for _, rail := range c.nodes.rails {
		class := rail.state.Load().class
		if (rail == primary || rail.bytes.Load() > 0) && class.node == nil && class.warning != nil {
			return class.warning
		}
	}
	return nil
}
