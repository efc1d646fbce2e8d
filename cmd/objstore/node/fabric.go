package node

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/admin"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

const (
	fabricEvery = 30 * time.Second // between two samples of the fabric's counters: longer than adapters cache them
	keptEvery   = time.Minute      // between two looks at the result that pfc-check keeps, and at what has changed since
)

// fabricWatch is what this node knows of the fabric, read in the background so that neither a scrape nor admin info waits
// for a driver.
type fabricWatch struct {
	meter  fabric.Meter
	sample atomic.Pointer[fabricSample]
	kept   atomic.Pointer[keptResult]
}

// fabricSample is which ports were read, and when.
type fabricSample struct {
	taken  time.Time
	active map[string]bool
}

// keptResult is what pfc-check kept, and what it leaves to say.
type keptResult struct {
	kept    fabric.Kept
	doubts  []string
	refused error // a FAIL: the next start is refused
}

// watchFabric reads counters and the kept result until ctx ends.
func (n *node) watchFabric(ctx context.Context) {
	sys := n.fabricSystem()
	looked := time.Now() // the start has looked
	for {
		w := sys.Sample(ctx, fabric.DefaultOptions())
		if ctx.Err() != nil {
			return
		}
		n.fabric.meter.Add(w.Ports)
		s := &fabricSample{taken: w.Taken, active: map[string]bool{}}
		for _, p := range w.Ports {
			s.active[p.Port] = p.Sample.Active
		}
		n.fabric.sample.Store(s)
		if n.rdma != nil && time.Since(looked) >= keptEvery {
			looked = time.Now()
			n.fabric.kept.Store(readKept(ctx, fabricState, n.cfg.Settings.RDMAUnchecked))
		}
		if !pause(ctx, fabricEvery) {
			return
		}
	}
}

// readKept reads the result that pfc-check keeps. One that cannot be read proves nothing, which is said like any other
// doubt.
func readKept(ctx context.Context, folder string, unchecked bool) *keptResult {
	kept, err := fabric.LastResult(ctx, folder)
	if err != nil {
		return &keptResult{doubts: []string{"cannot tell whether the fabric is lossless: " + oerr.Message(err)}}
	}
	r := &keptResult{kept: kept}
	r.doubts, r.refused = kept.Start(unchecked)
	return r
}

// keptCheck is the kept result for the admin API and the metrics; nil when there is none.
func (n *node) keptCheck() *admin.KeptCheck {
	r := n.fabric.kept.Load()
	if r == nil || !r.kept.Found {
		return nil
	}
	k := r.kept.Report
	return &admin.KeptCheck{Verdict: k.Verdict.String(), ExitStatus: k.Exit, Mode: k.Mode, Taken: k.Taken,
		AgeSeconds: int64(time.Since(k.Taken).Seconds()), Drift: append([]string{}, r.kept.Drift...)}
}

// fabricDoubts are what the kept result, or its absence, leaves to say.
func (n *node) fabricDoubts() []string {
	r := n.fabric.kept.Load()
	switch {
	case r == nil:
		return nil
	case r.refused != nil:
		return []string{oerr.Message(r.refused) + "; this node will refuse to restart until that is fixed"}
	}
	return r.doubts
}

func (n *node) fabricStats() admin.FabricStats {
	s := admin.FabricStats{Kept: n.keptCheck(), Counts: n.fabric.meter.Each}
	if last := n.fabric.sample.Load(); last != nil {
		s.SampledUnix, s.Active = last.taken.Unix(), last.active
	}
	return s
}
