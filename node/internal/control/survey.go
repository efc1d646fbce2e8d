package control

import (
	"context"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
)

// surveyAge is how long probes use a survey. Anybody may probe, and a survey calls every node.
const surveyAge = 5 * time.Second

// gather asks all members for their reports, in parallel. The caller must not change the maps.
func (s *Service) gather(ctx context.Context, v *cluster.View) condition.Input {
	in := condition.Input{View: v, Self: s.deps.Self, Scheme: s.deps.Scheme, DevDir: s.deps.DevDir, RebuildAfter: s.deps.RebuildAfter,
		Reports: map[ident.Node]condition.Report{}, Silent: map[ident.Node]condition.Silence{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, n := range v.Nodes {
		if n.Removed {
			continue
		}
		wg.Go(func() {
			report, err := statusOf(ctx, s.deps.Caller, id)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				in.Reports[id] = report
			} else {
				in.Silent[id] = condition.Silence{Cause: oerr.Message(err), Gossip: s.gossip(id)}
			}
		})
	}
	wg.Wait()
	in.Now = s.deps.Clock.Now()
	in.Clocks = s.deps.Clock.Compare()
	if ctx.Err() == nil { // otherwise every node seems to be down
		s.survey.Store(new(in))
	}
	return in
}

func (s *Service) gossip(id ident.Node) string {
	switch alive, known := s.deps.Members.Liveness(id); {
	case !known:
		return admin.StateUnknown
	case alive:
		return admin.StateAlive
	}
	return admin.StateDead
}

// observe asks every member for its report, and judges the cluster.
func (s *Service) observe(ctx context.Context, v *cluster.View) *condition.Cluster {
	return condition.New(s.gather(ctx, v))
}

// recent is observe, but uses the last reports if they are a few seconds old and the map has the same epoch.
func (s *Service) recent(ctx context.Context, v *cluster.View) *condition.Cluster {
	if last := s.survey.Load(); last != nil && s.deps.Clock.Now().Sub(last.Now).Abs() < surveyAge && last.View.Epoch == v.Epoch && last.View.Formed {
		return condition.New(*last)
	}
	return s.observe(ctx, v)
}
