package node

import (
	"context"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/keys/kms"
	"objstore/node/internal/control"
	"objstore/node/internal/health/backlog"
	"objstore/node/internal/health/fabricwatch"
	"objstore/node/internal/health/nodereport"
	"objstore/node/internal/health/outlier"
	"objstore/node/internal/health/preflight"
	"objstore/node/internal/health/traffic"
	"objstore/node/internal/keys/certrenew"
	"objstore/node/internal/keys/keyrotation"
	"objstore/node/internal/keys/masterkey"
	"objstore/node/internal/keys/sealing"
	"objstore/node/internal/membership"
	"objstore/node/internal/network/s3rdma"
	"objstore/node/internal/network/transport"
	"objstore/node/internal/recovery/backupsvc"
	"objstore/node/internal/storage/drives"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
	"objstore/object"
	"objstore/repair"
	"objstore/replication"
)

// services are the components that serve clients and maintain the cluster.
type services struct {
	engine      *object.Engine
	repair      *repair.Worker
	cursors     *repair.FileCursors
	controller  *cluster.Controller
	mirror      *replicas.Mirror
	tasks       *drives.Tasks
	fabric      *fabricwatch.Watcher
	s3rdma      *s3rdma.Service
	control     *control.Service
	outliers    *outlier.Monitor
	traffic     *traffic.Service
	reports     *nodereport.Service
	backup      *backupsvc.Service
	rotation    *keyrotation.Service
	renewer     *certrenew.Renewer
	authority   *iam.Authority
	masterKeys  *masterkey.Service
	sealer      *sealing.Sealer
	preflight   *preflight.Checker
	replication *replication.Service
	backlogs    *backlog.Service
}

// newServices constructs the services and registers their internode handlers. It starts nothing.
func (p *process) newServices(ports *ports, s *storage) (*services, error) {
	cfg := p.cfg
	self := s.id.Node
	caller := s.transport.Client()
	handle := s.transport.Handle
	v := &services{mirror: replicas.NewMirror(s.hosts, s.group0, s.member.Peers)}
	var err error
	if v.controller, err = newController(cfg, ports, s); err != nil {
		return nil, err
	}
	keyring := kms.NewKeyring(ports.masterKeys, s.group0)
	v.authority = iam.New(iam.Config{Source: s.group0, Keys: s.id.Credentials.Keyring, MaxAge: cfg.Settings.AuthMaxAge})
	v.replication = newReplication(cfg, ports, s, v)
	v.backlogs = backlog.New(backlog.Deps{Source: s.group0, Router: s.router, Caller: caller, Leads: s.hosts.Leads, Facts: v.replication.Facts,
		Verify: v.replication.ConfirmDestination, BucketLabel: bucketLabel(cfg.Settings)})
	v.outliers = s.newOutliers(cfg.Log, func(ctx context.Context, id ident.Drive) error { return v.control.ProbeDrive(ctx, id) })
	if v.engine, err = newEngine(cfg, ports, s, keyring, v.authority.ConfirmedWithin, v.outliers.Avoids); err != nil {
		return nil, err
	}
	p.onClose(func() error {
		v.engine.Close()
		return nil
	})
	v.masterKeys = masterkey.New(masterkey.Deps{Keyring: keyring, Source: s.group0, Buckets: v.engine, Caller: caller,
		Leading: s.hosts.LeadsConfig, Log: cfg.Log})
	v.cursors = repair.NewFileCursors(func() []string { return repair.WritableFolders(s.shards.Status()) })
	v.repair = newRepair(cfg, ports, s, v.engine, v.cursors)
	v.tasks = drives.NewTasks(s.drives, v.repair, self.Name, func() *pki.Credentials { return s.id.Credentials })
	v.fabric = fabricwatch.New(fabricwatch.Deps{Self: self.ID, Host: membership.HostOf(self.Internode), Settings: cfg.Settings, View: s.group0.View,
		Transport: s.transport, RDMA: ports.rdma})
	p.onClose(v.fabric.Close)
	v.s3rdma = s3rdma.New(s3rdma.Deps{Self: self.ID, StartID: self.StartID, Settings: cfg.Settings, View: s.group0.View,
		Caller: caller, Handle: handle, Store: s.shards.Store, Buffers: ports.buffers.Memory, Metrics: ports.metrics, Log: ports.rdmaLog.Tee(cfg.Log),
		Addresses: func(ctx context.Context, id ident.Node) ([]string, error) { return control.Addresses(ctx, caller, id) }})
	p.onClose(v.s3rdma.Close)
	v.sealer = sealing.New(sealing.Config{Key: ports.nodeKey, Region: cfg.Settings.S3Region, Credentials: s.id.Credentials, Source: s.group0,
		Drives: s.drives, Log: cfg.Log})
	v.preflight = preflight.New(preflight.Config{Settings: cfg.Settings, Credentials: s.id.Credentials, HTTPS: ports.http, Sealer: v.sealer, Log: cfg.Log})
	v.control = control.New(control.Deps{Self: self.ID, StartID: self.StartID, Version: cfg.Version, Scheme: ports.http.Scheme(), DevDir: cfg.DevDir,
		TokenTTL: cfg.Settings.TokenTTL, RebuildAfter: cfg.Settings.RebuildAfter, Source: s.group0, Caller: caller, Router: s.router,
		Members: s.member, Replicas: s.hosts, Drives: s.drives, Tasks: v.tasks, Store: s.shards.Store, Dialer: s.transport.Dialer(),
		Pool: s.transport.RepairPool(), Engine: v.engine, Repair: v.repair, Progress: v.repair.MoveProgress,
		StaleKeys: v.authority.Stale, UserName: v.authority.UserName, Providers: v.authority.ProviderOutages, RDMA: ports.rdma.Info, S3RDMA: v.s3rdma.Info,
		Links: s.transport.Links, Twins: s.guard.Twins, Sealing: v.sealer.State, S3Failing: ports.metrics.S3Failing, S3Throttled: ports.metrics.S3Throttled,
		ClientFaults: ports.metrics.S3ClientFaults, Proxies: ports.http.ProxyWarnings, Slow: v.outliers.List, Scrub: v.repair.ScrubWarning, Backlogs: v.backlogs,
		KeyProblem: v.masterKeys.Problem, NamedKeys: v.masterKeys.NamedProblems, KeyReady: v.masterKeys.Ready,
		Preflight: v.preflight.Report, BackupMaxAge: cfg.Settings.BackupMaxAge, Keyring: s.id.Credentials.Keyring,
		Clock: s.hosts.Clock(), Metrics: ports.registry, Log: cfg.Log})
	v.reports = nodereport.New(nodereport.Deps{Self: self.ID, Version: cfg.Version, Settings: cfg.Settings, View: s.group0.View, Caller: caller,
		Metrics: ports.registry, RDMA: ports.rdma.Info, S3RDMA: v.s3rdma.Info, RDMALog: &ports.rdmaLog})
	v.traffic = newTraffic(cfg, ports, s, v)
	v.backup = backupsvc.New(backupsvc.Config{Source: s.group0, Caller: caller, Credentials: s.id.Credentials, Export: s.hosts.Export,
		MasterKeys: v.masterKeys.InUse})
	v.renewer = certrenew.New(certrenew.Config{Credentials: s.id.Credentials, View: s.group0.View, Save: s.saveCredentials, Log: cfg.Log})
	v.rotation = keyrotation.New(keyrotation.Deps{Credentials: s.id.Credentials, Source: s.group0, Caller: caller, Connections: s.transport,
		SetGossipKeys: s.member.SetGossipKeys, Save: s.saveCredentials, Now: s.hosts.Clock().Now, Log: cfg.Log})
	ports.registry.MustRegister(v.renewer.Collectors()...)
	ports.registry.MustRegister(v.masterKeys.Collectors()...)
	ports.registry.MustRegister(transport.LinkCollector(s.transport.Links), outlier.Collector(v.outliers.List), backlog.Collector(v.backlogs.Stats),
		s.clocks.Collector())

	s.router.Serve(handle)
	s.group0.Serve(handle)
	s.hosts.Serve(handle)
	s.changer.Serve(handle)
	s.transport.ServeDisown(v.engine.Disowned)
	handle(wire.MethodReadLeases, wire.RoleNode, v.engine.ServeReadLeases)
	handle(wire.MethodRepairStatus, wire.RoleNode, v.repair.ServeStatus)
	handle(wire.MethodClientLoad, wire.RoleNode, s.load.Handle)
	handle(wire.MethodOutliers, wire.RoleNode, v.outliers.Handle)
	handle(wire.MethodBacklogErrors, wire.RoleNode, v.backlogs.Handle)
	v.repair.ServeMoves(s.handleWhileServing)
	s.member.Serve(handle)
	s.guard.Attach(s.guardDeps(), handle)
	v.mirror.Serve(handle)
	v.control.Serve(handle)
	v.reports.Serve(handle)
	v.traffic.Serve(handle)
	v.backup.Serve(handle)
	v.rotation.Serve(handle)
	v.masterKeys.Serve(handle)
	membership.NewAdmitter(s.member, s.group0, v.control.CanReplace, s.hosts.Clock().Now).Serve(handle)

	return v, metrics.Sources{Node: self.Name, Version: cfg.Version, Drives: s.drives.Stats, Groups: s.hosts.GroupStats, Hosts: s.hosts.HostStats,
		Cluster: v.control.ClusterStats, Repair: v.control.RepairStats, Memory: s.transport.PoolStats, RDMA: ports.rdma.Info, S3RDMA: v.s3rdma.Stats,
		Fabric: v.fabric.Stats, Health: v.control.HealthStats, Certificates: v.preflight.Expiries,
		BucketTraffic: v.traffic.Recorder().BucketTotals}.Register(ports.registry)
}

// saveCredentials writes the node's keys, as they are at that moment, to its data folders.
func (s *storage) saveCredentials(ctx context.Context) error {
	if err := s.drives.ShareAll(ctx, pki.CredentialsFile, s.id.Credentials); err != nil {
		return err
	}
	return s.drives.ShareAll(ctx, folder.KeysFile, folder.LiveKeys{Of: s.id.Credentials})
}

// startServices serves the other nodes, starts the background tasks, and then serves clients.
func (p *process) startServices(ctx context.Context, ports *ports, s *storage) error {
	v, err := p.newServices(ports, s)
	if err != nil {
		return err
	}
	s.transport.Start(ports.internode, p.fatal)
	p.background(ctx, v.rotation.Run) // after a recovery, the others may accept this node only once it has caught up
	if err := p.awaitTurn(ctx, s); err != nil {
		return err
	}
	if s.id.Founding() {
		if err := s.hosts.FoundConfig(ctx); err != nil {
			return err
		}
		if err := s.member.Found(ctx, s.group0); err != nil {
			return err
		}
	}
	gossip, err := s.member.StartGossip(ports.gossipBind, func(id ident.Node) { // repair a returning node now, over new connections
		s.transport.Reset(id)
		v.repair.Kick()
	}, func() { ports.metrics.Event("gossip_refused") })
	if err != nil {
		return err
	}
	p.onClose(gossip.Close)
	p.background(ctx, func(ctx context.Context) { s.transport.WatchPorts(ctx, gossip) })
	p.essential(ctx, func(ctx context.Context) error { return s.member.Run(ctx, s.group0, s.drives, p.cfg.Forsake) })
	p.background(ctx, s.keeper.Run, v.mirror.Run, v.fabric.Run, v.renewer.Run, v.authority.Run, s.clocks.Run, v.traffic.Run, v.preflight.Run)
	p.essential(ctx, func(ctx context.Context) error {
		if !s.gate.wait(ctx) {
			return nil
		}
		return v.controller.Run(ctx)
	})
	p.background(ctx, s.gate.behind(v.tasks.Run, v.repair.Run, v.cursors.Run, v.control.Run, v.authority.RetryProviders, v.outliers.Run,
		v.backlogs.Run, control.NewRebalancer(v.control, s.hosts.Clock().Now).Run, v.sealer.Run, v.masterKeys.Run,
		func(ctx context.Context) { s.load.Run(ctx, s.id.Node.ID, s.group0.View, s.transport.Client().Send) },
		func(ctx context.Context) { s.hosts.Balance(ctx, s.group0, s.leaderHints(v.outliers)) })...)
	if err := p.serveClients(ctx, ports, s, v); err != nil {
		return err
	}
	p.background(ctx, s.gate.behind(v.replication.Run)...) // replication reads through the S3 handler
	p.background(ctx, s.gate.behind(func(ctx context.Context) {
		select {
		case <-s.formed:
			showFormed(p.cfg.Out, s.group0.View(), s.id.Node)
		case <-ctx.Done():
		}
	})...)
	return nil
}
