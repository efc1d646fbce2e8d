package fabricwatch

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/node/internal/network/rdmasetup"
	"objstore/node/internal/network/transport"
)

const (
	fabricEvery = 30 * time.Second // between two samples of the fabric's counters: longer than adapters cache them
	keptEvery   = time.Minute      // between two looks at the result that pfc-check keeps, and at what has changed since
)

// Deps holds what a Watcher needs.
type Deps struct {
	Self      ident.Node
	Host      netip.Addr // of the internode port; zero if that is a host name
	Settings  *config.Settings
	View      func() *cluster.View
	Transport *transport.Transport
	RDMA      *rdmasetup.RDMA // nil if RDMA between nodes is off
}

// Watcher samples the fabric's counters in the background, so that neither a scrape nor admin info waits for a driver.
// It also answers pfc-check.
type Watcher struct {
	deps      Deps
	questions *fabric.Service
	meter     fabric.Meter
	sample    atomic.Pointer[fabricSample]
}

// New returns a Watcher and registers its handler with the transport.
func New(deps Deps) *Watcher {
	w := &Watcher{deps: deps}
	lib := &lateVerbs{}
	sys := w.system()
	sys.Verbs = lib
	w.questions = fabric.NewService(sys, lib, shardMover{deps.Self, deps.Transport})
	deps.Transport.Handle(wire.MethodFabric, wire.RoleNode, w.handleFabric)
	return w
}

// Close stops the pfc-check tests that are running. Call it before the transport is closed.
func (w *Watcher) Close() error { return w.questions.Close() }

// fabricSample is which ports were read, and when.
type fabricSample struct {
	taken  time.Time
	active map[string]bool
}

// Run reads counters and the kept result until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	sys := w.system()
	looked := time.Now() // the start has looked
	for {
		read := sys.Sample(ctx, fabric.DefaultOptions())
		if ctx.Err() != nil {
			return
		}
		w.meter.Add(read.Ports)
		s := &fabricSample{taken: read.Taken, active: map[string]bool{}}
		for _, p := range read.Ports {
			s.active[p.Port] = p.Sample.Active
		}
		w.sample.Store(s)
		if time.Since(looked) >= keptEvery {
			looked = time.Now()
			w.deps.RDMA.ReloadCheck(ctx)
		}
		if !retry.Pause(ctx, fabricEvery) {
			return
		}
	}
}

// Stats returns the latest sample for the metrics.
func (w *Watcher) Stats() metrics.FabricStats {
	s := metrics.FabricStats{Kept: w.deps.RDMA.KeptCheck(), Counts: w.meter.Each}
	if last := w.sample.Load(); last != nil {
		s.SampledUnix, s.Active = last.taken.Unix(), last.active
	}
	return s
}
