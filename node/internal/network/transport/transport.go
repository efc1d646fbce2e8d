package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/node/internal/network/rdmasetup"
	"objstore/shard"
	"objstore/shard/speed"
	"objstore/shard/store"
	"objstore/shard/tcp"
)

// Config holds what a Transport needs. Its functions must not block, and New does not call them.
type Config struct {
	Self        ident.Node
	Credentials *pki.Credentials
	Settings    *config.Settings
	MaxFiles    int                                        // the process's limit of open files
	Resolve     func(ident.Node) (addr string, known bool) // returns a node's internode address
	Names       *dnscache.Cache                            // resolves the host names in those addresses; may be nil
	Peers       func() []ident.Node                        // lists the other members
	Allow       func(ident.Node) bool                      // reports whether a node may connect
	View        func() *cluster.View
	OnClock     func(node ident.Node, nowMS int64) // see wire.PathsConfig
	Store       *store.Store
	RDMA        *rdmasetup.RDMA // nil if RDMA between nodes is off
	ObjectPool  *shard.Pool     // the put and get buffers; if nil, New creates them
	Metrics     *metrics.Metrics
	Log         *slog.Logger
}

// Transport is a node's internode port, its clients for the ports of other nodes, and the buffers for shard transfers.
type Transport struct {
	cfg      Config
	server   *wire.Server
	client   *wire.Client
	paths    *wire.Paths
	ports    portStates
	shards   *tcp.Client
	served   *tcp.Server
	scratch  *speed.Endpoint
	dialer   *dialer
	pools    map[string]*shard.Pool // read-only after New
	disowned atomic.Pointer[func(ident.ID, uint64, ident.ID) bool]

	running   sync.WaitGroup
	open      context.Context // ends at Close
	stop      context.CancelFunc
	closeOnce sync.Once
}

// New returns a Transport that can call other nodes. It accepts no connections until Start.
func New(cfg Config) (*Transport, error) {
	t := &Transport{cfg: cfg, pools: newPools(cfg)}
	t.open, t.stop = context.WithCancel(context.Background())
	if err := t.openRPC(); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	if err := t.openShards(); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	t.paths.Serve(t.server)
	t.Handle(wire.MethodDisown, wire.RoleNode, t.handleDisown)
	t.Handle(wire.MethodSpeedRun, wire.RoleNode, t.handleSpeedRun)
	t.Handle(wire.MethodSpeedGrant, wire.RoleNode, t.handleSpeedGrant)
	cfg.RDMA.Attach(cfg.Self, t.client, t.Handle)
	return t, nil
}

// Handle registers the handler of an RPC method for peers that have at least the given role.
func (t *Transport) Handle(m wire.Method, role wire.Role, h wire.Handler) {
	t.server.Handle(m, role, h)
}

// Start serves l in the background until Close. Register handlers first: peers do not retry a call of an unknown method.
// fatal is called if the listener fails.
func (t *Transport) Start(l net.Listener, fatal func(error)) {
	t.running.Go(t.trimPools)
	t.running.Go(t.watchNames)
	t.running.Go(func() { t.paths.Run(t.open) })
	t.running.Go(func() {
		if err := t.server.Serve(l); err != nil {
			fatal(err)
		}
	})
}

// Client returns the RPC client. Calls to this node run the handler directly.
func (t *Transport) Client() *wire.Client { return t.client }

// Dialer returns the source of shard endpoints: the local store, TCP or RDMA.
func (t *Transport) Dialer() shard.Dialer { return t.dialer }

// Reset forgets that a node could not be reached, so that the next request dials again at once.
func (t *Transport) Reset(id ident.Node) {
	t.paths.Recheck(id)
	t.client.Reset(id)
	t.shards.Reset(id)
}

// Close stops serving, waits for running handlers, and closes the clients and the pools. Call it before closing anything that
// a handler uses. Later RPCs fail, and further calls of Close do nothing.
func (t *Transport) Close() error {
	var errs []error
	t.closeOnce.Do(func() {
		t.stop()
		if t.server != nil {
			errs = append(errs, t.server.Close())
		}
		t.running.Wait()
		if t.served != nil {
			t.served.Close()
		}
		if t.client != nil {
			errs = append(errs, t.client.Close())
		}
		if t.shards != nil {
			errs = append(errs, t.shards.Close())
		}
		for _, p := range t.pools {
			p.Close()
		}
	})
	return errors.Join(errs...)
}

// openRPC creates the RPC server and client.
func (t *Transport) openRPC() (err error) {
	creds := t.cfg.Credentials
	t.server, err = wire.NewServer(wire.ServerConfig{Self: t.cfg.Self, TLS: creds.ServerConfig(t.cfg.Allow), PeerOf: creds.PeerOf,
		MaxConns: t.cfg.MaxFiles / internodeFileShare, Members: func() int { return memberCount(t.cfg.View()) },
		Refused: func(reason string, remote net.Addr, err error) {
			t.cfg.Metrics.ConnectionRefused(reason)
			t.cfg.Log.Debug("internode connection refused", "reason", reason, "remote", remote, "error", err)
		}})
	if err != nil {
		return err
	}
	t.paths, err = wire.NewPaths(wire.PathsConfig{Self: t.cfg.Self, Peers: t.cfg.Peers, Resolve: t.cfg.Resolve, TLS: creds.ClientConfig,
		Names: t.cfg.Names, DialTimeout: t.cfg.Settings.DialTimeout, OnChange: t.pathChanged, OnClock: t.cfg.OnClock})
	if err != nil {
		return err
	}
	rpcTLS := func(id ident.Node) *tls.Config { return creds.ClientConfig(id, pki.ProtoRPC) }
	t.client, err = wire.NewClient(wire.ClientConfig{Self: t.cfg.Self, Local: t.server, Resolve: t.cfg.Resolve, TLS: rpcTLS, PeerOf: creds.PeerOf,
		Paths: t.paths, DialTimeout: t.cfg.Settings.DialTimeout})
	return err
}

// openShards sets up shard transfer in both directions.
func (t *Transport) openShards() error {
	creds := t.cfg.Credentials
	tickets := tcp.NewTickets()
	srvCfg := tcp.ServerConfig{}
	cliCfg := tcp.Config{Resolve: t.cfg.Resolve, PeerOf: creds.PeerOf, Caller: t.client, DialTimeout: t.cfg.Settings.DialTimeout,
		Paths: t.paths, MaxConns: peerConnLimit(t.cfg.Settings)}
	t.cfg.RDMA.Configure(&srvCfg, &cliCfg, t.pools[rdmasetup.PoolOffers])
	cliCfg.TLS = func(id ident.Node) *tls.Config { return creds.ClientConfig(id, pki.ProtoShard) }
	if t.cfg.Settings.ShardTLS {
		cliCfg.SmallReads = t.client // always encrypted, which costs more than a plaintext connection does
	} else {
		srvCfg.Tickets = tickets
		cliCfg.PreferPlaintext = true
	}
	t.scratch = speed.New(t.cfg.Store)
	srv, err := tcp.NewServer(t.scratch, t.pools[rdmasetup.PoolShards], srvCfg)
	if err != nil {
		return err
	}
	t.served = srv
	t.server.HandleConn(pki.ProtoShard, srv.ServeConn)
	t.server.Handle(wire.MethodShardRead, wire.RoleNode, srv.ServeSmallRead)
	if !t.cfg.Settings.ShardTLS {
		t.server.HandlePlain(tcp.PlainMagic, srv.ServePlain)
		t.server.Handle(wire.MethodShardTicket, wire.RoleNode, tickets.Handler())
	}
	if t.shards, err = tcp.NewClient(cliCfg); err != nil {
		return err
	}
	t.dialer = newDialer(t.cfg.Self, t.cfg.Store, t.shards.Endpoint)
	if t.cfg.RDMA != nil {
		t.dialer.rdma, t.dialer.rdmaMin = t.shards.Moved, uint64(t.cfg.Settings.RDMAMinSize)
	}
	return nil
}
