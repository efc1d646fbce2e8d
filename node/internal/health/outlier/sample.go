package outlier

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	sampleInterval = 500 * time.Millisecond // on average
	probePause     = 100 * time.Millisecond
	watchedPeers   = 4 // by each node, so that the cost does not grow with the cluster
)

// awaitSample waits a random time, so that the samples do not keep step with a periodic fault.
// All samplers of a node wait for the same moment, so that one wake-up serves them all.
func (m *Monitor) awaitSample(ctx context.Context) bool {
	m.mu.Lock()
	if now := time.Now(); !now.Before(m.mu.nextSample) {
		m.mu.nextSample = now.Add(sampleInterval/2 + rand.N(sampleInterval))
	}
	next := m.mu.nextSample
	m.mu.Unlock()
	return retry.Pause(ctx, time.Until(next))
}

// localDrive is the state of sampleDrives for one drive.
type localDrive struct {
	samples window
	done    uint64
	probing atomic.Bool
}

// sampleDrives samples the age of each drive's oldest operation. Unlike the latency of finished
// operations, that age also shows a drive that finishes nothing, and it leaves out queueing.
func (m *Monitor) sampleDrives(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	drives := map[ident.Drive]*localDrive{} // bounded by the drives that the node ever had
	for m.awaitSample(ctx) {
		measured := map[ident.Drive]measure{}
		for id, now := range m.cfg.Drives() {
			if drives[id] == nil {
				drives[id] = &localDrive{done: now.Done}
			}
			d, sample := drives[id], now.Oldest.Seconds()
			if now == (Activity{Done: d.done}) {
				sample = idle
			}
			d.samples, d.done = d.samples.with(sample), now.Done
			if delay, known := d.samples.delay(); known {
				measured[id] = delay
			}
			if m.needsProbes(id) && d.probing.CompareAndSwap(false, true) {
				probes.Go(func() {
					m.probe(ctx, id)
					d.probing.Store(false)
				})
			}
		}
		m.mu.Lock()
		m.mu.drives = measured
		m.mu.Unlock()
	}
}

// needsProbes reports whether a local drive has to be kept working. Requests avoid a drive that is set
// aside, so it would seem to have recovered. In an idle cluster it would also lack peers to be compared
// with, so the first few other drives work too, enough to be the majority.
func (m *Monitor) needsProbes(id ident.Drive) bool {
	list := m.List()
	if !slices.ContainsFunc(list, func(s Slow) bool { return s.Drive != 0 }) {
		return false
	}
	earlier := 0
	for other, d := range m.cfg.View().Drives {
		if other < id && inService(d) && !Covers(list, d.Node, other) {
			earlier++
		}
	}
	return has(list, Part{m.cfg.Self, id}) || earlier < len(list)+2
}

func (m *Monitor) probe(ctx context.Context, id ident.Drive) {
	for m.needsProbes(id) && retry.Pause(ctx, probePause) {
		if m.cfg.Probe(ctx, id) != nil {
			return // a drive that refuses writes has a finding of its own
		}
	}
}

// sampleLink measures the link to watched peer i, by pings on the connection that carries calls. A
// broken link is not a slow one, so a failure discards the samples.
func (m *Monitor) sampleLink(ctx context.Context, i int) {
	var peer ident.Node
	var delays, losses window
	for m.awaitSample(ctx) {
		before := peer
		peer = watched(m.cfg.View(), m.cfg.Self, i)
		took, ok := m.ping(ctx, peer)
		sent, lost := m.cfg.Segments(peer)
		if ok && peer == before {
			losses = losses.with(min(1, float64(lost)/float64(max(1, sent-lost))))
			// A late answer stands for the samples that it has delayed, so the window keeps its length.
			for range 1 + int((took+sampleInterval/2)/sampleInterval) {
				delays = delays.with(took.Seconds())
			}
		} else {
			delays, losses = nil, nil
		}
		m.mu.Lock()
		delete(m.mu.links, before)
		if delay, known := delays.delay(); known {
			m.mu.links[peer] = link{delay, losses.loss()}
		}
		m.mu.Unlock()
	}
}

func (m *Monitor) ping(ctx context.Context, peer ident.Node) (took time.Duration, ok bool) {
	if peer == 0 || m.cfg.Path(peer).State == wire.PathUnreachable {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := time.Now()
	_, err := m.cfg.Caller.Call(ctx, peer, wire.MethodPing, nil)
	return time.Since(began), err == nil
}

// watched returns the i-th peer that self measures, or 0. All nodes use the same offsets in the list
// of members, so each has as many observers. The offsets are far apart, as neighbours often share a rack.
func watched(v *cluster.View, self ident.Node, i int) ident.Node {
	members := v.Members()
	at, peers := slices.Index(members, self), len(members)-1
	if at < 0 || i >= peers || len(members) < minParts {
		return 0
	}
	return members[(at+1+i*peers/min(peers, watchedPeers))%len(members)]
}
