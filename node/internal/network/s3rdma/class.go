package s3rdma

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/dc"
)

const (
	classLife  = 30 * time.Second // DCBX or an operator may configure PFC after the node has started
	maxClasses = 1024             // cached network interfaces
)

var errNoInterface = errors.New("the address has no network interface in this network namespace")

// clientClasses chooses the traffic class and service level of S3 over RDMA for each network interface.
type clientClasses struct {
	resolve func(netdev string) (fabric.Class, error)
	auto    bool // the traffic class comes from the host
	log     *slog.Logger

	mu struct {
		sync.Mutex
		known map[string]cachedClass
	}
}

type cachedClass struct {
	class dc.Class
	read  time.Time
}

func newClientClasses(ctx context.Context, s *config.Settings, log *slog.Logger) *clientClasses {
	ctx = context.WithoutCancel(ctx) // ports ask until they are closed; each lookup has its own timeout
	c := &clientClasses{auto: s.S3RDMATrafficClass == config.Auto, log: log, resolve: func(netdev string) (fabric.Class, error) {
		return fabric.ResolveClass(ctx, netdev, s.S3RDMATrafficClass, s.S3RDMAServiceLevel)
	}}
	c.mu.known = map[string]cachedClass{}
	return c
}

// ClassOf implements dc.Classifier. It logs the class of an interface whenever that changes.
func (c *clientClasses) ClassOf(source verbs.GIDEntry) dc.Class {
	if source.Type == verbs.GIDTypeIB {
		return clientClass(c.resolve(""))
	}
	netdev := source.NetDev
	c.mu.Lock()
	old, known := c.mu.known[netdev]
	c.mu.Unlock()
	if known && time.Since(old.read) < classLife {
		return old.class
	}
	resolved, err := c.resolve(netdev)
	if netdev == "" && c.auto {
		err = errNoInterface
	}
	class := clientClass(resolved, err)
	if known && oerr.KindOf(err) == oerr.Unavailable { // a failed read does not mean that the class is gone
		class = old.class
	}
	if !c.save(netdev, class) {
		return class
	}
	log := c.log.With("interface", netdev, "traffic_class", class.TrafficClass, "service_level", class.ServiceLevel)
	if class.Warning != "" {
		log.Warn("S3 over RDMA has no lossless class, so congestion drops its packets; configure PFC or set OBJ_S3_RDMA_TRAFFIC_CLASS", "reason", err)
	} else {
		log.Info("S3 over RDMA traffic class")
	}
	return class
}

// save caches a class and reports whether it is new for the interface.
func (c *clientClasses) save(netdev string, class dc.Class) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	old, known := c.mu.known[netdev]
	if !known && len(c.mu.known) >= maxClasses {
		clear(c.mu.known)
	}
	c.mu.known[netdev] = cachedClass{class, time.Now()}
	return !known || old.class != class
}

func clientClass(c fabric.Class, err error) dc.Class {
	class := dc.Class{TrafficClass: uint8(c.TrafficClass), ServiceLevel: uint8(c.ServiceLevel)}
	if err != nil {
		class.Warning = "no lossless class: " + err.Error()
	}
	return class
}
