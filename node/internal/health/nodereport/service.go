package nodereport

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	callTimeout     = machineTimeout + 5*time.Second
	maxMetricsBytes = 3 << 20 // with the saved pfc-check result and the log, a report fits in one internode frame
)

// Deps is what a Service needs.
type Deps struct {
	Self     ident.Node
	Version  string
	Settings *config.Settings
	View     func() *cluster.View
	Caller   wire.Caller
	Metrics  prometheus.Gatherer
	RDMA     func() (info admin.RDMAInfo, on bool)
	S3RDMA   func() admin.S3RDMAInfo
	RDMALog  *Log
}

// Service implements server.NodeReporter. It needs no quorum.
type Service struct {
	deps    Deps
	started time.Time
	machine Machine
}

// New returns a service.
func New(deps Deps) *Service { return &Service{deps: deps, started: time.Now().UTC()} }

// Serve registers the handler for the services of other nodes.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodNodeReport, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		return json.Marshal(s.own(ctx))
	})
}

// NodeReport implements server.NodeReporter.
func (s *Service) NodeReport(ctx context.Context, node uint32) (admin.NodeReport, error) {
	const op = "admin.node"
	// Most of a report is its metrics, which cover up to 1,000 buckets.
	const baseBytes, bucketBytes = 1 << 20, 5 << 10
	if err := server.Reserve(ctx, baseBytes+min(len(s.deps.View().Buckets), 1000)*bucketBytes); err != nil {
		return admin.NodeReport{}, err
	}
	id := ident.Node(node)
	if id == s.deps.Self {
		return s.own(ctx), nil
	}
	var report admin.NodeReport
	if member := s.deps.View().Nodes[id]; member == nil || member.Removed {
		return report, oerr.Errorf(op, oerr.InvalidArgument, "no node %d in this cluster (objstore admin info lists them)", id)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reply, err := s.deps.Caller.Call(ctx, id, wire.MethodNodeReport, nil)
	if err == nil {
		err = json.Unmarshal(reply, &report)
	}
	return report, err
}

func (s *Service) own(ctx context.Context) admin.NodeReport {
	r := admin.NodeReport{Node: uint32(s.deps.Self), Version: s.deps.Version, Started: s.started, Settings: s.deps.Settings.Rows(),
		S3RDMA: new(s.deps.S3RDMA()), RDMALog: s.deps.RDMALog.Lines()}
	if info, on := s.deps.RDMA(); on {
		r.RDMA = &info
	}
	var err error
	if r.Metrics, err = metricsText(s.deps.Metrics); err != nil {
		r.Errors = append(r.Errors, "some metrics: "+err.Error())
	}
	if r.Machine, err = s.machine.Read(ctx); err != nil {
		r.Errors = append(r.Errors, "the machine and its adapters: "+err.Error())
	}
	r.Time = time.Now().UTC()
	return r
}

// metricsText returns as many metrics as it can, also with an error.
func metricsText(g prometheus.Gatherer) (string, error) {
	families, gatherErr := g.Gather()
	var text strings.Builder
	for _, family := range families {
		complete := text.String()
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			return complete, err
		}
		if text.Len() > maxMetricsBytes {
			return complete, fmt.Errorf("they exceed %d bytes, so %s and later names are left out", maxMetricsBytes, family.GetName())
		}
	}
	return text.String(), gatherErr
}
