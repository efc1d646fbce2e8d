package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/admin"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/machine"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/s3/rdma/mover"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
	"objstore/shard/rc"
)

const (
	addressesEvery = 15 * time.Second // between looks at the addresses of all nodes
	sameFailure    = 10 * time.Minute // a failure of one client and cause is logged once in this time
	maxLogged      = 1024             // pairs of client and cause that are remembered
)

// clientRDMA is what serves S3 over RDMA: by DC, over connections, or both.
type clientRDMA struct {
	fabric *dc.Fabric // nil: no adapter has DC
	conns  *rc.Fabric // nil: no adapter can be connected to
	server *mover.Server
	direct *direct.Server                      // carries out other gateways' orders; nil: direct placement is off
	nodes  atomic.Pointer[map[netip.Addr]bool] // addresses of the cluster's nodes
	said   map[ident.Node][]string             // what the others answered last; lookUpAddresses has it to itself

	mu struct {
		sync.Mutex
		logged map[loggedFailure]time.Time
	}
}

type loggedFailure struct {
	memory netip.Addr
	cause  mover.Cause
}

// startClientRDMA opens the adapters. A machine without any declines S3 over RDMA; one whose named ports are not fit is
// not started.
func (n *node) startClientRDMA(ctx context.Context) (rdma.Server, error) {
	s := n.cfg.Settings
	if s.S3RDMADecline == "ok" {
		n.cfg.Log.Warn("OBJ_S3_RDMA_DECLINE=ok: clients that ignore x-amz-rdma-reply treat a declined request as successful although " +
			"no data moved; use it only for Cloudian's SDK")
	}
	if s.S3RDMA == "off" {
		return nil, nil
	}
	cfg, rule, err := clientRDMAConfig(s)
	if err != nil {
		return nil, Refused{err}
	}
	c := &clientRDMA{said: map[ident.Node][]string{}}
	c.mu.logged = map[loggedFailure]time.Time{}
	c.nodes.Store(&map[netip.Addr]bool{})
	found, err := dc.FindPorts(cfg)
	if err != nil && len(cfg.Ports) > 0 {
		return nil, Refused{fmt.Errorf("OBJ_S3_RDMA_DEVICES: %w", err)}
	}
	if err = cmp.Or(err, found.Err()); err != nil {
		n.sayNoRDMA(err)
		if errors.Is(err, dc.ErrInfiniBandOff) { // the mover's decline names the setting
			return mover.New(rule, mover.Deps{Node: c.isNode, Event: n.moverEvent}), nil
		}
		return nil, nil
	}
	for _, why := range found.Skipped {
		n.cfg.Log.Info("S3 over RDMA skips a port", "reason", why)
	}
	cfg.Classes = newClientClasses(ctx, s, n.cfg.Log)
	// The derived sizes do not allow for pinning the pool again, so under a memlock limit transfers are staged.
	if n.rdma != nil && machine.MemlockBytes() == config.Unlimited {
		cfg.Buffers = n.rdma.mem
	}
	connections, err := n.openClientRDMA(ctx, c, cfg, found.Active)
	if err != nil {
		return nil, err
	}
	if c.fabric == nil && connections == nil {
		return nil, nil
	}
	deps := mover.Deps{Fabric: c.fabric, Connections: connections, Node: c.isNode, Event: n.moverEvent}
	placing := s.S3RDMADirect && c.fabric != nil
	if placing {
		deps.Direct = direct.NewGateway(n.client)
	} else if s.S3RDMADirect {
		n.cfg.Log.Warn("OBJ_S3_RDMA_DIRECT has no effect: no adapter of this node has DC")
	}
	c.server = mover.New(rule, deps)
	if placing {
		if err := n.serveDirect(c); err != nil {
			return nil, err
		}
	}
	n.s3rdma.Store(c)
	n.lookUpAddresses(ctx, c, false) // the other nodes are asked in the background: one that is down must not delay the start
	n.background(ctx, func(ctx context.Context) {
		for {
			n.lookUpAddresses(ctx, c, true)
			if !pause(ctx, addressesEvery) {
				return
			}
		}
	})
	for _, p := range c.ports() {
		n.cfg.Log.Info("S3 over RDMA", "port", p.Name, "address", p.Address, "rdma_mtu", p.MTUBytes, "firmware", p.Firmware, "initiators", p.Initiators, "soft", p.Soft, "up", p.Up)
	}
	return c.server, nil
}

// sayNoRDMA logs why requests that ask for RDMA will be declined: nothing to worry about where there is no adapter. One whose
// memory could not be pinned is there, though no port of it is fit.
func (n *node) sayNoRDMA(err error) {
	why := oerr.Message(err)
	n.noRDMA.Store(&why)
	for _, expected := range []error{verbs.ErrBuiltWithout, verbs.ErrLibraryAbsent, verbs.ErrNoDevice} {
		if errors.Is(err, expected) && !errors.Is(err, verbs.ErrMemlock) {
			n.cfg.Log.Info("S3 over RDMA is declined", "reason", err)
			return
		}
	}
	n.cfg.Log.Warn("S3 over RDMA is declined", "reason", err)
}

func clientRDMAConfig(s *config.Settings) (dc.Config, mover.Rule, error) {
	ports, err1 := config.ParseRDMAPorts(s.S3RDMADevices)
	networks, err2 := config.ParseNetworks(s.S3RDMANetworks)
	key, err3 := config.ParseDCKey(s.S3RDMADCKey)
	cfg := dc.Config{Key: key, HopLimit: uint8(s.S3RDMAHopLimit), Timeout: uint8(s.S3RDMATimeout),
		StagingBytes: s.S3RDMABufferBytes, PKey: s.S3RDMAPKey, EthernetOnly: s.S3RDMAInfiniBand != "trusted"}
	for _, p := range ports {
		cfg.Ports = append(cfg.Ports, dc.Port{Device: p.Device, Number: p.Port, Addr: p.Addr})
	}
	rule := mover.Rule{NoProxies: s.S3RDMAProxies == "none", NoProbes: s.S3RDMAProxies == "always",
		Network: s.S3RDMAPeer == "network", Networks: networks, Local: s.S3RDMALocal == "allow", InfiniBand: !cfg.EthernetOnly}
	return cfg, rule, errors.Join(err1, err2, err3)
}

func (c *clientRDMA) isNode(a netip.Addr) bool { return (*c.nodes.Load())[a] }

// lookUpAddresses collects the addresses of every node: of this one from its interfaces, of the others from group 0 and,
// with ask, from themselves. What a node said stays known while it does not answer.
func (n *node) lookUpAddresses(ctx context.Context, c *clientRDMA, ask bool) {
	all := map[netip.Addr]bool{}
	add := func(text string) {
		if a, err := netip.ParseAddr(text); err == nil {
			all[a.Unmap().WithZone("")] = true
		}
	}
	for _, a := range interfaceAddresses() {
		add(a)
	}
	v := n.group0.View()
	for id, nd := range v.Nodes {
		if nd.Removed {
			continue
		}
		for _, at := range []string{nd.S3, nd.Admin, nd.Internode, nd.Gossip} {
			if h, _, err := net.SplitHostPort(at); err == nil {
				add(h)
			}
		}
		if ask && id != n.self {
			if st, err := n.statusOf(ctx, id); err == nil {
				c.said[id] = st.Addresses
			}
		}
		for _, a := range c.said[id] { // of one that does not answer now, too
			add(a)
		}
	}
	c.nodes.Store(&all)
}

// interfaceAddresses are those of this machine, loopback aside.
func interfaceAddresses() []string {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return nil // the next look finds them
	}
	var out []string
	for _, a := range list {
		if p, ok := a.(*net.IPNet); ok && !p.IP.IsLoopback() {
			out = append(out, p.IP.String())
		}
	}
	return out
}

// logPortChange logs that a port entered service (a nil reason) or left it.
func (n *node) logPortChange(message, transport, port string, reason error) {
	if errors.Is(reason, dc.ErrSelfTest) {
		n.cfg.Log.Error("RDMA self-test failed; the port declines this transport until a retry passes", "port", port, "transport", transport, "reason", reason)
		return
	}
	if reason == nil {
		n.cfg.Log.Warn(message, "port", port, "up", true)
		return
	}
	n.cfg.Log.Warn(message, "port", port, "up", false, "reason", reason)
}

func (n *node) connectionEvent(e rc.Event) {
	switch e.Kind {
	case rc.EventRail:
		n.logPortChange("RDMA port changed (RC transport)", "rc", e.Rail, e.Err)
	case rc.EventStuck:
		n.cfg.Log.Error("queue pair could not be destroyed; its memory is quarantined until that succeeds", "port", e.Rail, "err", e.Err)
	}
}

func (n *node) fabricEvent(e dc.Event) {
	switch e.Kind {
	case dc.EventRail:
		n.logPortChange("RDMA port changed", "dc", e.Rail, e.Err)
	case dc.EventMend:
		n.cfg.Log.Warn("DC initiator could not be restarted; retrying", "port", e.Rail, "err", e.Err)
	case dc.EventBuffers:
		n.cfg.Log.Warn("shard buffers could not be registered; S3 over RDMA copies through staging memory", "port", e.Rail, "err", e.Err)
	case dc.EventStuck:
		n.cfg.Log.Error("DC initiator could not be destroyed; its memory is quarantined until it is destroyed with its device", "port", e.Rail, "err", e.Err)
	}
}

func (n *node) moverEvent(e mover.Event) {
	switch e.Kind {
	case mover.EventPenalty:
		n.cfg.Log.Warn("RDMA requests of this access key and address are declined after repeated remote access errors",
			"audit", true, "duration", e.Penalty, "access_key", e.AccessKey, "remote", e.Remote, "memory", e.Memory)
	case mover.EventDenied:
		n.cfg.Log.Warn("RDMA request denied", "audit", true, "access_key", e.AccessKey, "remote", e.Remote, "memory", e.Memory, "reason", e.Err)
	case mover.EventFailed:
		n.metrics.S3RDMAFailure(string(e.Cause))
		c := n.s3rdma.Load()
		if c != nil && c.firstOf(loggedFailure{e.Memory, e.Cause}, time.Now()) {
			n.cfg.Log.Error("RDMA transfer failed", "cause", e.Cause, "client", e.Memory, "err", e.Err, "hint", e.Cause.Hint(c.mtu()))
		}
	}
}

// firstOf reports whether a failure has not been logged lately.
func (c *clientRDMA) firstOf(f loggedFailure, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.mu.logged[f]; ok && now.Sub(at) < sameFailure {
		return false
	}
	if len(c.mu.logged) >= maxLogged {
		clear(c.mu.logged)
	}
	c.mu.logged[f] = now
	return true
}

// s3RDMAInfo is this node's part of admin info.
func (n *node) s3RDMAInfo() admin.S3RDMAInfo {
	info := admin.S3RDMAInfo{Node: uint32(n.self), State: admin.S3RDMADeclining}
	if c := n.s3rdma.Load(); c != nil {
		info.State, info.Ports, info.Direct = admin.S3RDMAServing, c.ports(), c.directInfo()
		serving := slices.ContainsFunc(info.Ports, func(p admin.S3RDMAPort) bool { return p.Up })
		if !serving && slices.ContainsFunc(info.Ports, admin.S3RDMAPort.FailedSelfTest) {
			info.State, info.Reason = admin.S3RDMADeclining, "no port has passed its self-test"
		}
	} else if n.cfg.Settings.S3RDMA == "off" {
		info.State = admin.S3RDMAOff
	} else if why := n.noRDMA.Load(); why != nil {
		info.Reason = *why
	}
	return info
}
