package node

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"objstore/blob/clientload"
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/router"
	"objstore/node/internal/health/clockwatch"
	"objstore/node/internal/membership"
	"objstore/node/internal/membership/startguard"
	"objstore/node/internal/network/transport"
	"objstore/node/internal/storage/drives"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
	"objstore/replication"
)

// driveWait is how long the start waits for slow drives. They join the running node when they are ready.
const driveWait = 20 * time.Second

// owner is the node's identity and its locked data folders.
type owner struct {
	*membership.Identity
	folders *folder.Set
}

// claimFolders locks the data folders. If they are empty, it joins or creates a cluster.
func (p *process) claimFolders(ctx context.Context, ports *ports) (*owner, error) {
	cfg := p.cfg
	id, set, err := membership.Establish(ctx, membership.Options{Node: ports.addresses,
		Folders: folder.Options{Dirs: cfg.Dirs, Existing: cfg.Existing, AllowSharedDevice: cfg.AllowSharedDevice}, Forsake: len(cfg.Forsake) > 0,
		BootstrapExpect: cfg.BootstrapExpect, Join: cfg.Join, TokenFile: cfg.TokenFile, Listener: ports.internode.Addr().(*net.TCPAddr).AddrPort(),
		Names: ports.names, Settings: cfg.Settings, NodeKey: ports.nodeKey, Log: cfg.Log})
	if err != nil {
		return nil, Refused{folder.AdviseNodeKey(err)}
	}
	p.onClose(func() error {
		set.Close()
		return nil
	})
	dirs := usableDirs(set)
	folder.CopyRootCredential(dirs, dirs, id.Credentials.NodeKey())
	cfg.Log.Info("node", "id", id.Node.ID, "name", id.Node.Name, "cluster", id.Credentials.Cluster, "drives", len(set.Members()))
	if err := showStart(cfg, id, set); err != nil { // nothing is lost: a generated root secret is also in the folders
		cfg.Log.Warn("cannot write to standard output; the node starts anyway", "error", err)
	}
	return &owner{id, set}, nil
}

// storage is the node's drives and metadata, and its connections to those of the other nodes.
type storage struct {
	load      clientload.Meter
	id        *membership.Identity
	member    *membership.Member
	guard     *startguard.Guard
	shards    drives.Shards
	transport *transport.Transport
	hosts     *replicas.Hosts
	group0    *router.Group0
	router    *router.Router
	clocks    *clockwatch.Watcher
	changer   *replicas.Changer
	keeper    *replicas.Keeper
	drives    *drives.Manager

	replication atomic.Pointer[replication.Service] // nil until the services exist, which is after the hosts have started

	gate       *gate
	formed     chan struct{} // closed when the view first shows a formed cluster
	publishing sync.Mutex    // several replicas of group 0 may publish views
	resizing   sync.Mutex    // several drives may open at once
}

func (p *process) openStorage(ctx context.Context, ports *ports, o *owner) (*storage, error) {
	cfg := p.cfg
	self := o.Node.ID
	count := len(o.folders.Entries)
	s := &storage{id: o.Identity, gate: newGate(), formed: make(chan struct{})}
	// The cluster map says where the other nodes are, and it comes from them. No constructor calls view.
	view := func() *cluster.View { return s.group0.View() }
	s.member = membership.New(o.Identity, view, func(moved ident.Node) { s.transport.Reset(moved) }, cfg.Log)
	var err error
	if s.guard, err = newGuard(cfg, o); err != nil {
		return nil, err
	}
	if s.shards, err = drives.OpenShards(o.Credentials.Cluster, cfg.Settings, count); err != nil {
		return nil, err
	}
	p.onClose(s.shards.Close)
	s.transport, err = transport.New(transport.Config{Self: self, Credentials: o.Credentials, Settings: cfg.Settings, MaxFiles: ports.openFiles,
		Resolve: s.member.Resolve, Peers: s.member.Peers, Allow: s.member.Allow, View: view, Store: s.shards.Store, RDMA: ports.rdma,
		Names: ports.names, ObjectPool: ports.buffers.Pool, Metrics: ports.metrics, Log: cfg.Log,
		OnClock: func(id ident.Node, nowMS int64) { s.hosts.Clock().Record(id, nowMS) }})
	if err != nil {
		return nil, err
	}
	caller := s.transport.Client()
	s.hosts = replicas.New(replicas.Config{Self: self, Settings: cfg.Settings, Drives: count, OpenFiles: ports.openFiles, Caller: caller,
		OnLeader: s.wakeReplication, OnLogChanged: s.logChanged,
		OnView: func(v *cluster.View) { s.publish(ports, v) }, OnStopped: func() { s.drives.Wake() }, Event: ports.metrics.Event, Log: cfg.Log})
	followed := func() { ports.metrics.Event("leader_followed") }
	s.group0 = router.NewGroup0(router.Group0Deps{Self: self, Caller: caller, Replicas: s.hosts.Of, OnFollow: followed}, o.InitialView())
	s.router = router.New(router.Deps{Self: self, Source: s.group0, Replicas: s.hosts.Of, Caller: caller, Window: cfg.Settings.RetryDeadline,
		OnFollow: followed})
	if s.clocks, err = newClockWatcher(cfg, s); err != nil {
		return nil, err
	}
	s.changer = replicas.NewChanger(s.hosts, s.group0)
	s.keeper = replicas.NewKeeper(s.hosts, s.group0, s.changer)
	s.drives = drives.New(drives.Config{Cluster: o.Credentials.Cluster, Self: self, StartID: o.Node.StartID, AllowSharedDevice: cfg.AllowSharedDevice,
		Settings: cfg.Settings, Shards: s.shards, Metadata: s.hosts, Source: s.group0, OnOpen: func() { s.opened(cfg.Settings) }, Event: ports.metrics.Event, Log: cfg.Log},
		o.folders.Entries)
	p.onClose(func() error { // the handlers end before the stores close
		defer s.hosts.Release()
		return errors.Join(s.transport.Close(), s.drives.Close())
	})
	if len(cfg.Forsake) > 0 {
		if err := s.hosts.ForceRemove(ctx, o.folders.Usable(), cfg.Forsake); oerr.Is(err, oerr.InvalidArgument) {
			return nil, Refused{fmt.Errorf("--forsake: %w", err)}
		} else if err != nil {
			return nil, err
		}
	}
	if !o.Founding() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, driveWait)
		defer cancel()
	}
	return s, s.drives.Start(ctx)
}

func newClockWatcher(cfg Config, s *storage) (*clockwatch.Watcher, error) {
	ca, err := x509.ParseCertificate(s.id.Credentials.Keyring().Current.CACert)
	if err != nil {
		return nil, fmt.Errorf("reading the cluster's CA: %w", err)
	}
	return clockwatch.New(clockwatch.Config{Self: s.id.Node.ID, Clock: s.hosts.Clock(), Peers: s.member.Peers,
		View: s.group0.View, Created: ca.NotBefore, Log: cfg.Log}), nil
}

// opened is called when a drive has opened. Without room for an added drive, the garbage collector would run constantly.
func (s *storage) opened(settings *config.Settings) {
	s.keeper.Wake()
	s.resizing.Lock()
	defer s.resizing.Unlock()
	if limit := settings.MemoryLimitFor(len(s.hosts.Of(0))); limit > settings.MemoryLimitBytes {
		debug.SetMemoryLimit(limit)
	}
}

// publish passes a view on to the components, if it is the newest. It does not block.
func (s *storage) publish(ports *ports, v *cluster.View) {
	s.publishing.Lock()
	defer s.publishing.Unlock()
	wasFormed := s.group0.View().Formed
	if !s.group0.Publish(v) {
		return
	}
	s.gate.follow(v)
	ports.rdma.Follow(v)
	s.keeper.Wake()
	s.drives.Wake()
	s.member.ViewChanged()
	s.clocks.ViewChanged()
	s.wakeReplication()
	if v.Formed && !wasFormed {
		close(s.formed)
	}
}
