package s3rdma

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/s3/rdma"
	"objstore/s3/rdma/mover"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
	"objstore/shard/rc"
	"objstore/shard/store"
)

const (
	addressesEvery = 15 * time.Second // between looks at the addresses of all nodes
	sameFailure    = 10 * time.Minute // a failure of one client, port and cause is logged once in this time
	maxLogged      = 1024             // such failures that are remembered
)

// clientRDMA is what serves S3 over RDMA: by DC, over connections, or both.
type clientRDMA struct {
	fabric *dc.Fabric     // nil: no adapter has DC
	conns  *rc.Fabric     // nil: no adapter can be connected to
	paths  *dc.PathHealth // of both
	server *mover.Server
	direct *direct.Server                      // carries out other gateways' orders; nil: this node places nothing
	nodes  atomic.Pointer[map[netip.Addr]bool] // addresses of the cluster's nodes
	said   map[ident.Node][]string             // what the others answered last; lookUpAddresses has it to itself

	mu struct {
		sync.Mutex
		logged  map[loggedFailure]time.Time
		watches map[string]portWatch // by port; only watchPorts writes
	}
}

// ConfigError marks an error that the operator must correct in the settings.
type ConfigError struct{ error }

// Unwrap returns the cause.
func (e ConfigError) Unwrap() error { return e.error }

// Deps holds what a Service needs.
type Deps struct {
	Self     ident.Node
	StartID  ident.ID // of this process
	Settings *config.Settings
	View     func() *cluster.View
	// Addresses asks another node for its InterfaceAddresses. It must apply its own timeout.
	Addresses func(context.Context, ident.Node) ([]string, error)
	Caller    wire.Caller
	Handle    func(wire.Method, wire.Role, wire.Handler) // registers an internode handler
	Store     *store.Store
	Buffers   *verbs.Memory // from NewBuffers; nil if every body is staged
	Metrics   *metrics.Metrics
	Log       *slog.Logger
}

// Service owns the adapters and the staging memory that serve S3 over RDMA.
type Service struct {
	deps     Deps
	active   atomic.Pointer[clientRDMA] // nil while S3 over RDMA is declined
	declined atomic.Pointer[string]     // the reason
	closers  []func() error             // in the order of opening
}

// New returns a Service that reports itself as declining until Start.
func New(deps Deps) *Service { return &Service{deps: deps} }

// CheckPorts verifies that the ports in OBJ_S3_RDMA_DEVICES exist and have an address.
func CheckPorts(s *config.Settings) error {
	if s.S3RDMA == "off" || s.S3RDMADevices == "" {
		return nil
	}
	cfg, _, err := clientRDMAConfig(s)
	if err != nil {
		return ConfigError{err}
	}
	if _, err := dc.FindPorts(cfg); err != nil {
		return ConfigError{fmt.Errorf("OBJ_S3_RDMA_DEVICES: %w", err)}
	}
	return nil
}

// Start opens the adapters and returns the server for the S3 handler, or nil if S3 over RDMA is off or no adapter is usable.
// A port that is named in the settings and cannot be used is a ConfigError. ctx must last as long as the Service.
// Call Close even if Start fails.
func (s *Service) Start(ctx context.Context) (rdma.Server, error) {
	set := s.deps.Settings
	if set.S3RDMADecline == "ok" {
		s.deps.Log.Warn("OBJ_S3_RDMA_DECLINE=ok: clients that ignore x-amz-rdma-reply treat a declined request as successful although " +
			"no data moved; use it only for Cloudian's SDK")
	}
	if set.S3RDMA == "off" {
		return nil, nil
	}
	cfg, rule, err := clientRDMAConfig(set)
	if err != nil {
		return nil, ConfigError{err}
	}
	c := &clientRDMA{said: map[ident.Node][]string{}, paths: dc.NewPathHealth(s.pathEvent)}
	cfg.Paths = c.paths
	c.mu.logged = map[loggedFailure]time.Time{}
	c.mu.watches = map[string]portWatch{}
	c.nodes.Store(&map[netip.Addr]bool{})
	found, err := dc.FindPorts(cfg)
	if err != nil && len(cfg.Ports) > 0 {
		return nil, ConfigError{fmt.Errorf("OBJ_S3_RDMA_DEVICES: %w", err)}
	}
	if err = cmp.Or(err, found.Err()); err != nil {
		s.sayNoRDMA(err)
		if errors.Is(err, dc.ErrInfiniBandOff) { // the mover's decline names the setting
			return mover.New(rule, mover.Deps{Node: c.isNode, Event: s.moverEvent}), nil
		}
		return nil, nil
	}
	for _, why := range found.Skipped {
		s.deps.Log.Info("S3 over RDMA skips a port", "reason", why)
	}
	cfg.Classes = newClientClasses(ctx, set, s.deps.Log)
	cfg.Buffers = s.deps.Buffers
	connections, err := s.openClientRDMA(ctx, c, cfg, found.Active)
	if err != nil {
		return nil, err
	}
	if c.fabric == nil && connections == nil {
		return nil, nil
	}
	if cfg.Buffers == nil {
		s.deps.Log.Info("S3 over RDMA copies bodies through staging memory: too little memory may be pinned for the put and get buffers",
			"hint", "set LimitMEMLOCK=infinity, or lower OBJ_PUT_BUFFER_BYTES and OBJ_GET_BUFFER_BYTES")
	}
	deps := mover.Deps{Fabric: c.fabric, Connections: connections, Node: c.isNode, Event: s.moverEvent}
	placing := set.S3RDMADirect != "off" && c.fabric != nil
	if placing {
		deps.Direct = direct.NewGateway(s.deps.Caller, c.fabric.InFlightBytes, func() uint32 { return s.deps.View().Format })
		deps.RevocableOnly = set.S3RDMADirect != "on"
	} else if set.S3RDMADirect == "on" {
		s.deps.Log.Warn("OBJ_S3_RDMA_DIRECT has no effect: no adapter of this node has DC")
	}
	c.server = mover.New(rule, deps)
	if placing {
		if err := s.serveDirect(c); err != nil {
			return nil, err
		}
	}
	if c.fabric != nil {
		s.deps.Handle(wire.MethodRDMAWitness, wire.RoleNode, c.handleWitness)
	}
	s.active.Store(c)
	s.lookUpAddresses(ctx, c, false) // the other nodes are asked in the background: one that is down must not delay the start
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { s.watchAddresses(watching, c) })
	watcher.Go(func() { s.watchPorts(watching, c, cfg.Key) })
	s.closing(func() error {
		stop()
		watcher.Wait()
		return nil
	})
	for _, p := range c.ports() {
		s.deps.Log.Info("S3 over RDMA", "port", p.Name, "address", p.Address, "rdma_mtu", p.MTUBytes, "firmware", p.Firmware, "initiators", p.Initiators, "soft", p.Soft, "up", p.Up)
	}
	return c.server, nil
}

// Close releases everything that Start opened. Shut the S3 server down first.
func (s *Service) Close() error {
	var errs []error
	for _, f := range slices.Backward(s.closers) {
		errs = append(errs, f())
	}
	s.closers = nil
	return errors.Join(errs...)
}

func (s *Service) closing(f func() error) { s.closers = append(s.closers, f) }

func clientRDMAConfig(s *config.Settings) (dc.Config, mover.Rule, error) {
	ports, err1 := config.ParseRDMAPorts(s.S3RDMADevices)
	networks, err2 := config.ParseNetworks(s.S3RDMANetworks)
	key, err3 := config.ParseDCKey(s.S3RDMADCKey)
	cfg := dc.Config{Key: key, Timeout: uint8(s.S3RDMATimeout),
		StagingBytes: s.S3RDMABufferBytes, PKey: s.S3RDMAPKey, EthernetOnly: s.S3RDMAInfiniBand != "trusted"}
	for _, p := range ports {
		cfg.Ports = append(cfg.Ports, dc.Port{Device: p.Device, Number: p.Port, Addr: p.Addr})
	}
	rule := mover.Rule{NoProxies: s.S3RDMAProxies == "none", NoProbes: s.S3RDMAProxies == "always",
		Network: s.S3RDMAPeer == "network", Networks: networks, Local: s.S3RDMALocal == "allow", InfiniBand: !cfg.EthernetOnly}
	return cfg, rule, errors.Join(err1, err2, err3)
}
