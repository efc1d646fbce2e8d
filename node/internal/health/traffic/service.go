package traffic

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/edge/meter"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	gatherTimeout = time.Second // for all nodes together; a result is also shared for this long
	maxCalls      = 64          // to other nodes at once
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
}

// Service implements admin.TrafficReporter.
type Service struct {
	cfg     Config
	history *history
	mu      struct {
		sync.Mutex
		latest *gathering
	}
}

// gathering is one round of calls to all nodes.
type gathering struct {
	deadline time.Time
	done     chan struct{} // closed when result is set
	result   admin.Traffic
}

// New returns a service. Run takes its samples.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, history: newHistory(time.Now(), func() meter.Reading {
		r := cfg.Meter.Read()
		r.Counts[meter.RDMAReceived], r.Counts[meter.RDMASent] = cfg.ClientRDMA()
		r.Counts[meter.MovedBytes] = uint64(cfg.MovedBytes())
		return r
	})}
}

// Run takes a sample at the end of every step, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for wait := s.history.advance(); retry.Pause(ctx, wait); {
		wait = s.history.advance()
	}
}

// Serve registers the handler for the services of other nodes.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodTraffic, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		return s.history.report().encode(), nil
	})
}

// Traffic implements admin.TrafficReporter. However many callers there are, it asks the nodes at most once a second. The callers
// share the result, and must not change it.
func (s *Service) Traffic(ctx context.Context) (admin.Traffic, error) {
	s.mu.Lock()
	g := s.mu.latest
	leads := g == nil || !time.Now().Before(g.deadline)
	if leads {
		g = &gathering{deadline: time.Now().Add(gatherTimeout), done: make(chan struct{})}
		s.mu.latest = g
	}
	s.mu.Unlock()
	if leads {
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), g.deadline) // others wait, even if this caller leaves
		defer cancel()
		g.result = merge(s.history.origin, s.gather(ctx))
		close(g.done)
	}
	select {
	case <-g.done:
		return g.result, nil
	case <-ctx.Done():
		return admin.Traffic{}, oerr.E("admin.traffic", oerr.KindOf(ctx.Err()), ctx.Err())
	}
}

// gather returns an answer for each member, by ID.
func (s *Service) gather(ctx context.Context) []answer {
	var answers []answer
	nodes := s.cfg.View().Nodes
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !nodes[id].Removed {
			answers = append(answers, answer{node: admin.NodeTraffic{Node: uint32(id), Name: nodes[id].Name}})
		}
	}
	var up, down []*answer // nodes that seem down are asked last, so that they cannot occupy all calls
	for i := range answers {
		switch a := &answers[i]; {
		case ident.Node(a.node.Node) == s.cfg.Self:
			a.report, a.made = s.history.report(), time.Now()
		case s.cfg.Alive(ident.Node(a.node.Node)):
			up = append(up, a)
		default:
			down = append(down, a)
		}
	}
	var calls errgroup.Group
	calls.SetLimit(maxCalls)
	for _, a := range append(up, down...) {
		calls.Go(func() error {
			s.ask(ctx, a)
			return nil
		})
	}
	_ = calls.Wait() // the errors are in the answers
	return answers
}

// ask completes the answer of another node.
func (s *Service) ask(ctx context.Context, a *answer) {
	sent := time.Now()
	reply, err := s.cfg.Caller.Call(ctx, ident.Node(a.node.Node), wire.MethodTraffic, nil)
	a.made = sent.Add(time.Since(sent) / 2)
	if err == nil {
		a.report, err = decode(reply)
	}
	switch {
	case err == nil:
	case wire.UnknownMethod(err):
		a.node.Error = "this node's version does not report traffic; upgrade it"
	case ctx.Err() != nil || oerr.Is(err, oerr.DeadlineExceeded):
		a.node.Error = fmt.Sprintf("no answer within %v", gatherTimeout)
	default:
		a.node.Error = oerr.StripOps(oerr.Message(err))
	}
}
