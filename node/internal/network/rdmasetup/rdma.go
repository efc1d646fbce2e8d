package rdmasetup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"sync/atomic"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/rdma"
	"objstore/shard/tcp"
)

// Config holds what Open needs.
type Config struct {
	Settings *config.Settings
	StartID  ident.ID   // of this process
	Host     netip.Addr // of the internode port; zero if that is a host name
	Metrics  *metrics.Metrics
	Out      io.Writer // receives the start-up banner
	Log      *slog.Logger
}

// RDMA owns the devices and the registered memory that carry shards between nodes. A nil *RDMA means that RDMA is off;
// all exported methods accept it.
type RDMA struct {
	cfg    Config
	self   ident.Node // set by Attach
	caller attachedCaller
	kept   atomic.Pointer[keptResult]

	fabric *rdma.Fabric
	mem    *verbs.Memory
	parts  map[string]int64 // bytes of mem, by pool
	next   int              // offset in mem of the next pool
	pools  []*shard.Pool    // that lie in mem

	pages     string // what kind of pages mem got
	hugePages bool

	fallbacks map[shard.Reason]*atomic.Uint64 // counted here as the metrics have them

	closeOnce sync.Once
}

// Open opens the devices and registers the memory. It returns nil if OBJ_RDMA_INTERNODE is off. If RDMA is on and cannot work,
// the error names the setting: the node must not silently run without it. It also warns of addresses on several
// ports, which concern S3 over RDMA too.
func Open(ctx context.Context, cfg Config) (*RDMA, error) {
	s := cfg.Settings
	warnOfSharedAddresses(cfg.Out, os.DirFS(verbs.SysfsRoot()), s)
	if !s.RDMAInternode {
		return nil, nil
	}
	kept := readKept(ctx, fabricState, s.RDMAUnchecked)
	if err := kept.refusal(); err != nil {
		return nil, err
	}
	r := &RDMA{cfg: cfg, parts: map[string]int64{}, next: rdma.Reserved, fallbacks: map[shard.Reason]*atomic.Uint64{}}
	if err := r.open(s); err != nil {
		return nil, fmt.Errorf("OBJ_RDMA_INTERNODE=on: %w", err)
	}
	r.kept.Store(kept)
	for _, w := range kept.doubts {
		fmt.Fprintf(cfg.Out, "RDMA: warning: %s\n", w)
	}
	return r, nil
}

// Check returns the error with which Open would refuse the fabric or the ports. It pins no memory.
func Check(ctx context.Context, cfg Config) error {
	s := cfg.Settings
	if !s.RDMAInternode {
		return nil
	}
	if err := readKept(ctx, fabricState, s.RDMAUnchecked).refusal(); err != nil {
		return err
	}
	if _, err := (&RDMA{cfg: cfg}).plan(s); err != nil {
		return fmt.Errorf("OBJ_RDMA_INTERNODE=on: %w", err)
	}
	return nil
}

// Close closes the devices and unmaps the memory. Close the transport first.
func (r *RDMA) Close() (err error) {
	if r != nil {
		r.closeOnce.Do(func() { err = errors.Join(r.fabric.Close(), r.closeMemory()) })
	}
	return err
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

// plan reads the settings and chooses the rails. The result lacks only its memory.
func (r *RDMA) plan(s *config.Settings) (cfg rdma.Config, err error) {
	warnings := new(pathWarnings)
	cfg = rdma.Config{Start: r.cfg.StartID, Inflight: s.RDMAInflightBytes, Class: rdma.ClassAuto, PKey: s.RDMAPKey, Require: s.RDMAFallback == "require",
		Caller: &r.caller, Prefer: r.cfg.Host, Lossless: losslessClass, Priority: classPriority,
		OnEvent: func(e rdma.Event) { r.onEvent(e, warnings) }}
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

func (r *RDMA) open(s *config.Settings) error {
	cfg, err := r.plan(s)
	if err != nil {
		return err
	}
	for _, port := range cfg.Plan.Skipped {
		fmt.Fprintf(r.cfg.Out, "RDMA: port skipped: %s\n", oerr.Message(port.Why))
	}
	devices := cfg.Plan.Devices()
	if err := verbs.CheckPinnable(s.RDMAPoolBytes * int64(len(devices))); err != nil {
		return fmt.Errorf("OBJ_RDMA_POOL_BYTES=%s for each rail (%d in use): %w", config.FormatSize(s.RDMAPoolBytes), len(devices), err)
	}
	placement := verbs.MemoryNear(int(s.RDMAPoolBytes), devices...)
	placement.HugeTLB = true
	mem, err := verbs.NewMemory(placement)
	if err != nil {
		return fmt.Errorf("OBJ_RDMA_POOL_BYTES=%s: %w", config.FormatSize(s.RDMAPoolBytes), err)
	}
	cfg.Memory, r.mem = mem, mem
	r.pages, r.hugePages = mem.Pages()
	for _, reason := range shard.Reasons() {
		r.fallbacks[reason] = new(atomic.Uint64)
		r.cfg.Metrics.Fallback(reason.String(), 0)
	}
	r.divide(int64(mem.Len()-rdma.Reserved), map[string]int64{PoolObject: s.PutBufferBytes + s.GetBufferBytes, PoolShards: s.ShardBufferBytes,
		PoolOffers: s.ShardBufferBytes, PoolRepair: s.RepairBufferBytes()})
	if r.fabric, err = rdma.New(cfg); err != nil {
		return errors.Join(err, mem.Close())
	}
	r.printBanner(s)
	return nil
}

// Attach connects RDMA to the internode port, which carries its handshakes. The devices are opened before the node has an
// identity, so this is a separate step. Call it once, before Follow.
func (r *RDMA) Attach(self ident.Node, client *wire.Client, handle func(wire.Method, wire.Role, wire.Handler)) {
	if r == nil {
		return
	}
	r.self = self
	r.caller.client.Store(client)
	r.fabric.SetSelf(self)
	r.fabric.Handle(handle)
}

// attachedCaller is a wire.Caller that fails until Attach has supplied the client.
type attachedCaller struct{ client atomic.Pointer[wire.Client] }

func (c *attachedCaller) Call(ctx context.Context, to ident.Node, m wire.Method, req []byte) ([]byte, error) {
	if client := c.client.Load(); client != nil {
		return client.Call(ctx, to, m, req)
	}
	return nil, oerr.Errorf("node.call", oerr.Unavailable, "the node is starting")
}

func (c *attachedCaller) Send(to ident.Node, m wire.Method, msg []byte) bool {
	client := c.client.Load()
	return client != nil && client.Send(to, m, msg)
}

// Follow keeps a path to every node in the cluster map. It does not block.
func (r *RDMA) Follow(v *cluster.View) {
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

// Configure lets a shard server and client move cells by RDMA. offers is the pool named PoolOffers.
func (r *RDMA) Configure(srv *tcp.ServerConfig, cli *tcp.Config, offers *shard.Pool) {
	if r == nil {
		return
	}
	srv.Mover, srv.Offers = r.fabric, offers
	cli.Mover, cli.Require = r.fabric, r.cfg.Settings.RDMAFallback == "require"
	seen := newOncePer(maxOnce)
	cli.Fallback = func(peer ident.Node, reason shard.Reason) {
		r.cfg.Metrics.Fallback(reason.String(), 1)
		if c := r.fallbacks[reason]; c != nil {
			c.Add(1)
		}
		if seen.first(fmt.Sprintf("%d %s", peer, reason)) {
			r.cfg.Log.Warn("a shard could not be sent over RDMA; further cases with this reason are counted but not logged", "peer", peer, "reason", reason.String(),
				"fallback", r.cfg.Settings.RDMAFallback)
		}
	}
}
