package object

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
	"objstore/internal/parallel"
	"objstore/shard"
)

const (
	lateFactor = 4  // a node is late after this many times as long as half of the nodes took
	refetches  = 16 // of one slice at a time
)

// nodeReads is the reads of a slice that go to one node by one transport.
type nodeReads struct {
	ep    shard.Endpoint
	reads []*shard.BatchRead
}

// fill reads and verifies the slice in the memory that l admits, and reports whether it could.
//
// It asks each node once, for the blocks on its healthy drives. Whatever that does not deliver goes
// to an ordinary fetch. Only fetches judge drives, follow moves, rebuild and report damage.
func (s *slice) fill(ctx context.Context, l *lease) bool {
	wait, cancel := context.WithTimeout(ctx, s.e.cfg.AdmitTimeout)
	defer cancel()
	var err error
	if l.buf, err = s.e.d.Pool.Get(wait, int(s.size)); err != nil {
		return false
	}
	for _, b := range s.inline {
		copy(l.buf.B[b.at:], b.data)
	}
	if !s.askNodes(ctx, l, s.byNode(l.buf.B)) {
		return false
	}
	var missing []*sliceRead
	for i := range s.reads {
		if s.reads[i].Err != nil {
			missing = append(missing, &s.reads[i])
		}
	}
	var failed atomic.Bool
	parallel.For(len(missing), refetches, func(i int) {
		if failed.Load() || !s.refetch(ctx, missing[i]) {
			failed.Store(true)
		}
	})
	return !failed.Load()
}

// byNode addresses the reads and groups them. Those without a healthy holder keep an error.
func (s *slice) byNode(buf []byte) (nodes []*nodeReads) {
	type route struct {
		node      ident.Node
		transport string
	}
	routes, now := map[route]*nodeReads{}, time.Now()
	var holders []target
	for i := range s.reads {
		r := &s.reads[i]
		r.Dst, r.Err = buf[r.at:][:r.Length:r.Length], errNoAnswer
		if i == 0 || r.src != s.reads[i-1].src {
			holders = s.e.holders(r.src)
		}
		t := s.healthyHolder(r, holders, now)
		if t == nil {
			continue
		}
		r.Ref, r.Digest = t.ref, r.src.blob.Digests[t.ref.Index]
		length := r.src.g.ShardLen()
		_, transport := s.e.d.Dialer.Endpoint(t.node, uint64(length))
		n := routes[route{t.node, transport}]
		if n == nil {
			n = &nodeReads{ep: s.e.endpoint(t.node, length, "get")}
			routes[route{t.node, transport}], nodes = n, append(nodes, n)
		}
		n.reads = append(n.reads, &r.BatchRead)
	}
	return nodes
}

// healthyHolder returns the drive to ask for r, or nil. With one data shard, every shard is a copy.
func (s *slice) healthyHolder(r *sliceRead, holders []target, now time.Time) (best *target) {
	if r.src.g.K > 1 {
		holders = holders[r.shard:][:1]
	}
	bestRank := rankSuspect
	for i := range holders {
		if rank := s.e.rank(r.src, &holders[i], now); rank < bestRank {
			best, bestRank = &holders[i], rank
		}
	}
	return best
}

// askNodes runs the reads, and cancels those of late nodes. Lateness is relative to the other nodes,
// so that overload does not cause more reads. It reports false if a read has not ended. That read
// keeps a reference to l, and neither the buffer nor s.reads may be used any more.
func (s *slice) askNodes(parent context.Context, l *lease, nodes []*nodeReads) bool {
	cfg, began := &s.e.cfg, time.Now()
	ctx, cancel := context.WithTimeout(parent, cfg.ReadTimeout)
	defer cancel()
	done := make(chan struct{}, len(nodes))
	for _, n := range nodes {
		l.retain()
		go func() {
			growStack(0)
			shard.ReadBatch(ctx, n.ep, n.reads)
			l.release()
			done <- struct{}{}
		}()
	}
	ended := 0
	await := func(count int, deadline time.Time) bool {
		timer := time.NewTimer(time.Until(deadline))
		defer timer.Stop()
		for ; ended < count; ended++ {
			select {
			case <-done:
			case <-timer.C:
				return false
			case <-parent.Done():
				return false
			}
		}
		return true
	}
	longest := max(cfg.HedgeMin, cfg.HedgeMax)
	if await(len(nodes)/2, began.Add(longest)) &&
		await(len(nodes), began.Add(max(cfg.HedgeMin, cfg.HedgeCold, lateFactor*time.Since(began)))) {
		return true
	}
	cancel()
	return await(len(nodes), time.Now().Add(longest))
}

// refetch gets the body bytes of one read through a fetch, if there is free memory for that.
func (s *slice) refetch(ctx context.Context, r *sliceRead) bool {
	g := r.src.g
	f := s.e.newFetch(r.src, window{r.bodyOff, min(int64(r.Length), g.BodyLen-r.bodyOff)})
	l := s.e.admit.read.try(callerOf(ctx), f.weight())
	if l == nil || f.fill(ctx, l) != nil {
		return false
	}
	defer f.release()
	dst := r.Dst
	for p := range g.Plan(f.win.off, f.win.n) {
		dst = dst[copy(dst, f.bytes(p)):]
	}
	return true
}
