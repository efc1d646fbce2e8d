package traffic

import (
	"context"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/edge/meter"
	"objstore/internal/edge/top"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

// Config is what a Service needs. Its functions must not block.
type Config struct {
	Self       ident.Node
	View       func() *cluster.View
	Alive      func(ident.Node) bool
	Caller     wire.Caller
	Meter      *meter.Meter
	ClientRDMA func() (received, sent uint64) // totals, in bytes
	MovedBytes func() int64                   // total

	// BucketLabel chooses what stands for a bucket in metrics.
	BucketLabel func(id, name string) string
}

// Service implements server.TrafficReporter.
type Service struct {
	cfg      Config
	history  *history
	recorder *top.Recorder

	traffic shared[admin.Traffic]
	top     shared[topResult]
}

// New returns a service. Run takes its samples.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, recorder: top.NewRecorder(cfg.labelOf), history: newHistory(time.Now(), func() meter.Reading {
		r := cfg.Meter.Read()
		r.Counts[meter.RDMAReceived], r.Counts[meter.RDMASent] = cfg.ClientRDMA()
		r.Counts[meter.MovedBytes] = uint64(cfg.MovedBytes())
		return r
	})}
}

// labelOf returns the label of the bucket with this name, or "" if there is none.
func (c *Config) labelOf(name string) string {
	if b := c.View().Buckets[name]; b != nil {
		return c.BucketLabel(b.ID.String(), b.Name)
	}
	return ""
}

// Recorder returns what the S3 handler must tell of its requests.
func (s *Service) Recorder() *top.Recorder { return s.recorder }

// Run takes a sample at the end of every step, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for wait := s.history.advance(); retry.Pause(ctx, wait); {
		s.recorder.Advance()
		wait = s.history.advance()
	}
}

// Serve registers the handlers for the services of other nodes.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodTraffic, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		return s.history.report().encode(), nil
	})
	handle(wire.MethodTopRequests, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		return encodeTop(s.recorder.Report()), nil
	})
}

// Traffic implements server.TrafficReporter. However many callers there are, it asks the nodes at most once a second. The callers
// share the result, and must not change it.
func (s *Service) Traffic(ctx context.Context) (admin.Traffic, error) {
	return s.traffic.get(ctx, func(ctx context.Context) admin.Traffic {
		q := question[report]{wire.MethodTraffic, s.history.report, decode}
		var answers []answer
		for _, r := range q.askAll(ctx, &s.cfg) {
			answers = append(answers, answer(r))
		}
		return merge(s.history.origin, answers)
	})
}
