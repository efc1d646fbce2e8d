package node

import (
	"context"
	"errors"

	"objstore/admin/server"
	"objstore/node/internal/control"
	"objstore/node/internal/health/traffic"
	"objstore/node/internal/network/httpserver"
	"objstore/node/internal/network/s3rdma"
	"objstore/node/internal/recovery/lossreport"
)

// serveClients opens the S3 and admin ports to requests.
func (p *process) serveClients(ctx context.Context, ports *ports, s *storage, v *services) error {
	self := s.id.Node
	overRDMA, err := v.s3rdma.Start(ctx)
	if errors.As(err, new(s3rdma.ConfigError)) {
		return Refused{err}
	} else if err != nil {
		return err
	}
	p.saveEndpoints(ctx, ports, s)
	return ports.http.Start(httpserver.Deps{Settings: p.cfg.Settings, NodeName: self.Name, MaxFiles: ports.openFiles, Engine: v.engine,
		Authority: v.authority, Audit: ports.audit.Record, SignOn: consoleSignOn(p.cfg.Settings, ports, v.authority),
		Health: control.NewProbes(ctx, v.control), RDMA: overRDMA, Prober: v.replication.Prober(),
		Admin: adminDeps(s, v), Top: v.traffic.Recorder(), ClusterID: s.id.Credentials.Cluster.String(),
		Metrics: ports.metrics, Registry: ports.registry, View: s.group0.View, Fatal: p.fatal})
}

// adminDeps says which service answers each part of the admin API.
func adminDeps(s *storage, v *services) server.Deps {
	return server.Deps{
		Cluster:         v.control,
		ObjectInspector: v.control,
		DriveManager:    v.control,
		Scaler:          v.control,
		Upgrader:        v.control,
		SpeedTester:     s.transport,
		FabricChecker:   v.fabric,
		NodeReporter:    v.reports,
		TrafficReporter: v.traffic,
		BackupManager:   v.backup,
		Recoverer:       lossreport.New(s.router, s.group0, s.transport.Dialer(), v.masterKeys),
		KeyRotator:      v.rotation,
		KeyManager:      v.masterKeys,
		IdentityManager: v.authority,
		RoleManager:     v.authority,
		RuleFinder:      v.backlogs,
		BucketManager:   v.control,
		PolicyFinder:    v.authority,
		TargetManager:   v.replication.Targets(),
		BacklogManager:  v.backlogs,
	}
}

func newTraffic(cfg Config, ports *ports, s *storage, v *services) *traffic.Service {
	return traffic.New(traffic.Config{Self: s.id.Node.ID, View: s.group0.View, Alive: s.liveness().Alive, Caller: s.transport.Client(),
		Meter: ports.metrics.Meter(), ClientRDMA: v.s3rdma.ClientBytes, MovedBytes: v.repair.Metrics.MovedBytes.Load, BucketLabel: bucketLabel(cfg.Settings)})
}
