package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/rdma"
	"objstore/shard/tcp"
)

// Names of the buffer pools. With RDMA on all of them lie in registered memory.
const (
	poolObject = "object"
	poolRepair = "repair"
	poolShards = "shard_server"
	poolOffers = "shard_offers"
)

// Least size of each pool in registered memory, in bytes: together they fit the least OBJ_RDMA_POOL_BYTES.
const (
	leastObject = 32 << 20 // what the object engine insists on
	leastShards = 8 << 20
	leastOffers = 8 << 20
	leastRepair = 8 << 20
	poolUnit    = 1 << 20
)

// fabricState is where pfc-check --state keeps the result that a node reads.
const fabricState = "/var/lib/objstore"

// rdmaNode is RDMA as this process runs it. A nil one is off, and its methods do nothing.
type rdmaNode struct {
	fabric *rdma.Fabric
	mem    *verbs.Memory
	parts  map[string]int64 // of mem, by pool
	next   int              // in mem

	pages     string // what kind of pages mem got
	hugePages bool

	fallbacks map[shard.Reason]*atomic.Uint64 // counted here as the metrics have them
}

// startRDMA opens the devices and registers the memory. Whatever keeps RDMA from working is refused here by name: a node
// that was told to use it never goes without in silence.
func (n *node) startRDMA(ctx context.Context) error {
	s := n.cfg.Settings
	if !s.RDMAInternode {
		return nil
	}
	kept := readKept(ctx, fabricState, s.RDMAUnchecked)
	if kept.refused != nil {
		return Refused{fmt.Errorf("OBJ_RDMA_INTERNODE=on: %s (set OBJ_RDMA_INTERNODE=unchecked to start anyway)", oerr.Message(kept.refused))}
	}
	r, err := n.openRDMA(s)
	if err != nil {
		return Refused{fmt.Errorf("OBJ_RDMA_INTERNODE=on: %w", err)}
	}
	n.fabric.kept.Store(kept)
	for _, w := range kept.doubts {
		fmt.Fprintf(n.cfg.Out, "RDMA: warning: %s\n", w)
	}
	n.rdma = r
	return nil
}

// losslessClass asks the rules that pfc-check judges by, so that the two never mean different classes.
func losslessClass(ctx context.Context, netdev string) (rdma.Class, error) {
	c, err := fabric.LosslessClass(ctx, netdev)
	return rdma.Class{Traffic: uint8(c.TrafficClass), Service: uint8(c.ServiceLevel)}, err
}

// classPriority returns the priority that the host maps a traffic class to.
func classPriority(ctx context.Context, netdev string, class uint8) (uint8, error) {
	c, err := fabric.ResolveClass(ctx, netdev, int(class), fabric.Auto)
	return uint8(c.ServiceLevel), err
}

// planRDMA reads the settings and chooses the rails. The result lacks only its memory.
func (n *node) planRDMA(s *config.Settings) (cfg rdma.Config, err error) {
	warnings := new(pathWarnings)
	cfg = rdma.Config{Start: n.start, Inflight: s.RDMAInflightBytes, Class: rdma.ClassAuto, PKey: s.RDMAPKey, Require: s.RDMAFallback == "require",
		Caller: lateCaller{n}, Prefer: hostOf(n.me.Internode), Lossless: losslessClass, Priority: classPriority,
		OnEvent: func(e rdma.Event) { n.rdmaEvent(e, warnings) }}
	if cfg.Library, err = verbs.Load(); err != nil {
		return cfg, err
	}
	if cfg.Rails, err = rdma.ParseRails(s.RDMADevices); err != nil {
		return cfg, fmt.Errorf("OBJ_RDMA_DEVICES: %w", err)
	}
	if s.RDMATrafficClass != "auto" {
		if cfg.Class, err = strconv.Atoi(s.RDMATrafficClass); err != nil {
			return cfg, err
		}
	}
	if s.RDMAServiceLevel != config.Auto {
		cfg.ServiceLevel = new(uint8(s.RDMAServiceLevel))
	}
	cfg.Plan, err = rdma.NewPlan(cfg)
	return cfg, err
}

func (n *node) openRDMA(s *config.Settings) (*rdmaNode, error) {
	cfg, err := n.planRDMA(s)
	if err != nil {
		return nil, err
	}
	for _, port := range cfg.Plan.Skipped {
		fmt.Fprintf(n.cfg.Out, "RDMA: port skipped: %s\n", oerr.Message(port.Why))
	}
	devices := cfg.Plan.Devices()
	if err := verbs.CheckPinnable(s.RDMAPoolBytes * int64(len(devices))); err != nil {
		return nil, fmt.Errorf("OBJ_RDMA_POOL_BYTES=%s for each rail (%d in use): %w", config.FormatSize(s.RDMAPoolBytes), len(devices), err)
	}
	placement := verbs.MemoryNear(int(s.RDMAPoolBytes), devices...)
	placement.HugeTLB = true
	mem, err := verbs.NewMemory(placement)
	if err != nil {
		return nil, fmt.Errorf("OBJ_RDMA_POOL_BYTES=%s: %w", config.FormatSize(s.RDMAPoolBytes), err)
	}
	n.closing(func() error { return n.closeMemory(mem) })
	cfg.Memory = mem
	r := &rdmaNode{mem: mem, parts: map[string]int64{}, next: rdma.Reserved, fallbacks: map[shard.Reason]*atomic.Uint64{}}
	r.pages, r.hugePages = mem.Pages()
	for _, reason := range shard.Reasons() {
		r.fallbacks[reason] = new(atomic.Uint64)
		n.metrics.Fallback(reason.String(), 0)
	}
	r.divide(int64(mem.Len()-rdma.Reserved), map[string]int64{poolObject: s.PutBufferBytes + s.GetBufferBytes, poolShards: s.ShardBufferBytes,
		poolOffers: s.ShardBufferBytes, poolRepair: repairPoolBytes})
	if r.fabric, err = rdma.New(cfg); err != nil {
		return nil, err
	}
	n.closing(r.fabric.Close)
	n.showRDMA(r, s)
	return r, nil
}

// closeMemory unmaps the transfer memory, unless something still has a buffer of it: the process ends in a moment.
func (n *node) closeMemory(mem *verbs.Memory) error {
	for _, p := range n.pools {
		if p.InUse() > 0 {
			return nil
		}
	}
	return mem.Close()
}

// divide hands all of the memory to the pools, because all of it is pinned. If it is less than they want, each gets its minimum
// and a share of the rest. A surplus is shared in proportion, except with repair, which never uses more than it asks for.
func (r *rdmaNode) divide(total int64, want map[string]int64) {
	base := map[string]int64{poolObject: leastObject, poolShards: leastShards, poolOffers: leastOffers, poolRepair: leastRepair}
	full, weight := map[string]int64{}, map[string]int64{}
	for name, least := range base {
		full[name] = max(want[name], least)
		weight[name] = full[name] - least
	}
	if total >= sumOf(full) {
		base, weight = full, maps.Clone(full)
		delete(weight, poolRepair)
	}
	scale := float64(max(0, total-sumOf(base))) / float64(max(1, sumOf(weight)))
	for name, size := range base {
		r.parts[name] = (size + int64(scale*float64(weight[name]))) / poolUnit * poolUnit
	}
}

func sumOf(sizes map[string]int64) (sum int64) {
	for _, size := range sizes {
		sum += size
	}
	return sum
}

// pool makes a pool of the transfer memory; without RDMA an ordinary one.
func (r *rdmaNode) pool(name string, budget int64) *shard.Pool {
	if r == nil || r.parts[name] == 0 {
		return shard.NewPool(budget)
	}
	part := int(r.parts[name])
	region := r.mem.Bytes()[r.next : r.next+part : r.next+part]
	r.next += part
	if name != poolRepair { // repair keeps to its part by itself, but for what a slow drive holds up: that goes by TCP
		budget = int64(part)
	}
	return shard.NewPoolIn(region, budget)
}

func (r *rdmaNode) setSelf(n ident.Node) {
	if r != nil {
		r.fabric.SetSelf(n)
	}
}

// follow makes paths to the nodes of the map.
func (r *rdmaNode) follow(v *cluster.View) {
	if r == nil {
		return
	}
	var ids []ident.Node
	for id, nd := range v.Nodes {
		if !nd.Removed {
			ids = append(ids, id)
		}
	}
	r.fabric.SetPeers(ids)
}

// configure lets shard/tcp move cells by RDMA in both directions.
func (r *rdmaNode) configure(n *node, srv *tcp.ServerConfig, cli *tcp.Config) {
	if r == nil {
		return
	}
	srv.Mover, srv.Offers = r.fabric, n.pool(poolOffers, n.cfg.Settings.ShardBufferBytes)
	cli.Mover, cli.Require = r.fabric, n.cfg.Settings.RDMAFallback == "require"
	seen := newOncePer(maxOnce)
	cli.Fallback = func(peer ident.Node, reason shard.Reason) {
		n.metrics.Fallback(reason.String(), 1)
		if c := r.fallbacks[reason]; c != nil {
			c.Add(1)
		}
		if seen.first(fmt.Sprintf("%d %s", peer, reason)) {
			n.cfg.Log.Warn("a shard could not be sent over RDMA; further cases with this reason are counted but not logged", "peer", peer, "reason", reason.String(),
				"fallback", n.cfg.Settings.RDMAFallback)
		}
	}
}

// rdmaEvent hears what the rails and paths report.
func (n *node) rdmaEvent(e rdma.Event, warnings *pathWarnings) {
	n.metrics.Event("rdma_" + e.Kind)
	args := []any{"rail", e.Rail}
	if e.Peer != 0 {
		args = append(args, "peer", e.Peer)
	}
	if e.Reason != shard.ReasonNone {
		args = append(args, "reason", e.Reason.String())
	}
	if e.Err != nil {
		args = append(args, "error", e.Err)
	}
	if warnings.due(e, time.Now()) {
		n.cfg.Log.Warn(e.Kind, args...)
		return
	}
	switch e.Kind {
	case "rail_down", "rail_up":
		n.cfg.Log.Warn(e.Kind, args...)
	case "stuck":
		n.cfg.Log.Error("a queue pair or device could not be destroyed; its memory is quarantined until that succeeds", args...)
	case "path_up", "path_down", "hello_refused":
		n.cfg.Log.Info(e.Kind, args...)
	default:
		n.cfg.Log.Debug(e.Kind, args...)
	}
}

// showRDMA prints what RDMA runs on, and what it does not protect.
func (n *node) showRDMA(r *rdmaNode, s *config.Settings) {
	for _, rail := range r.fabric.Rails() {
		soft := ""
		if rail.Soft {
			soft = ", soft: emulated, for testing only"
		}
		class := fmt.Sprintf("traffic class %d", rail.Class)
		if rail.Class < 0 {
			class = fmt.Sprintf("InfiniBand, P_Key 0x%04x", rail.PKey)
		}
		fmt.Fprintf(n.cfg.Out, "RDMA: %s (%s) %s, MTU %d, %s, service level %d%s\n", rail.Rail, rail.Driver, rail.GID, rail.MTU, class, rail.ServiceLevel, soft)
		if rail.Addresses > 1 {
			fmt.Fprintf(n.cfg.Out, "RDMA: warning: %s has %d addresses and chooses by route; to keep shards on one network, name it in OBJ_RDMA_DEVICES as %s@address\n",
				rail.Rail, rail.Addresses, rail.Rail)
		}
	}
	fmt.Fprintf(n.cfg.Out, "RDMA: %s registered (%s); shards of %s and more, fallback to TCP: %s\n", config.FormatSize(int64(r.mem.Len())), r.pages,
		config.FormatSize(s.RDMAMinSize), s.RDMAFallback)
	if !r.hugePages {
		fmt.Fprintln(n.cfg.Out, "RDMA: no huge pages: the adapter needs more translation entries; reserve pages in /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages")
	}
	if s.ShardTLS && s.RDMAPlaintext == "warn" {
		fmt.Fprintln(n.cfg.Out, "RDMA: warning: shards sent over RDMA are neither encrypted nor authenticated, regardless of OBJ_SHARD_TLS; the RDMA network must be isolated")
	}
}

// hostOf returns the address in host:port, the zero one when it is a name.
func hostOf(addr string) netip.Addr {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.Addr{}
	}
	a, err := netip.ParseAddr(host)
	if err != nil {
		return netip.Addr{}
	}
	return a.Unmap()
}
