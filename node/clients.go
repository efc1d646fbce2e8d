package node

import (
	"context"
	"errors"

	"objstore/admin"
	"objstore/internal/ident"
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
	api := adminAPI{v.control, s.transport, v.fabric, v.backup, lossreport.New(s.router, s.group0, s.transport.Dialer(), v.masterKeys),
		v.traffic, v.reports, v.masterKeys, v.masterKeys, v.rotation, v.replication.Targets(), v.backlogs}
	return ports.http.Start(httpserver.Deps{Settings: p.cfg.Settings, NodeName: self.Name, MaxFiles: ports.openFiles, Engine: v.engine,
		Authority: v.authority, Audit: ports.audit.Record, SignOn: consoleSignOn(p.cfg.Settings, ports, v.authority),
		Buckets: v.control, Upgrader: v.control, Health: control.NewProbes(ctx, v.control), RDMA: overRDMA, Prober: v.replication.Prober(),
		Admin: adminWithTop{api, v.traffic}, Top: v.traffic.Recorder(),
		Metrics: ports.metrics, Registry: ports.registry, Fatal: p.fatal})
}

// adminWithTop adds GET /v1/traffic/top to the admin API.
type adminWithTop struct {
	adminAPI
	topReporter
}

type topReporter interface {
	TopRequests(context.Context, func(bucket string, id ident.ID, key string) bool) (admin.TopRequests, error)
}

func newTraffic(ports *ports, s *storage, v *services) *traffic.Service {
	return traffic.New(traffic.Config{Self: s.id.Node.ID, View: s.group0.View, Alive: s.liveness().Alive, Caller: s.transport.Client(),
		Meter: ports.metrics.Meter(), ClientRDMA: v.s3rdma.ClientBytes, MovedBytes: v.repair.Metrics.MovedBytes.Load})
}
