package read

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/internal/base/parallel"
	"objstore/internal/ident"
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

// fill reads and verifies the slice in buf, and reports whether it could.
//
// It asks each node once, for the blocks on its healthy drives. Whatever that does not deliver goes
// to an ordinary fetch. Only fetches judge drives, follow moves, rebuild and report damage.
func (s *Slice) fill(ctx context.Context, buf *blob.Buffer) bool {
	for _, b := range s.inline {
		copy(buf.B[b.at:], b.data)
	}
	began := time.Now()
	if !s.askNodes(ctx, buf, s.byNode(buf.B)) {
		return false
	}
	var missing []*sliceRead
	now := time.Now()
	for i := range s.reads {
		if s.reads[i].Err != nil {
			missing = append(missing, &s.reads[i])
		} else {
			s.r.Drives.Health(s.reads[i].Ref.Drive).RecordRead(began, now)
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
func (s *Slice) byNode(buf []byte) (nodes []*nodeReads) {
	type route struct {
		node      ident.Node
		transport string
	}
	routes, now := map[route]*nodeReads{}, time.Now()
	var holders []blob.Target
	for i := range s.reads {
		r := &s.reads[i]
		r.Dst, r.Err = buf[r.at:][:r.Length:r.Length], blob.ErrNoAnswer
		if i == 0 || r.src != s.reads[i-1].src {
			holders = s.r.holders(r.src)
		}
		t := s.r.healthyHolder(r.src, holders, r.shard, now)
		if t == nil {
			continue
		}
		r.Ref, r.Digest = t.Ref, r.src.Blob.Digests[t.Ref.Index]
		length := r.src.dialLength(len(r.Dst))
		_, transport := s.r.Drives.Dialer.Endpoint(t.Node, uint64(length))
		n := routes[route{t.Node, transport}]
		if n == nil {
			n = &nodeReads{ep: s.r.Drives.Endpoint(t.Node, length, "get")}
			routes[route{t.Node, transport}], nodes = n, append(nodes, n)
		}
		n.reads = append(n.reads, &r.BatchRead)
	}
	return nodes
}

// askNodes runs the reads, and cancels those of late nodes. Lateness is relative to the other nodes,
// so that overload does not cause more reads. It reports false if a read has not ended. That read
// keeps a reference to buf, and neither the buffer nor s.reads may be used any more.
func (s *Slice) askNodes(parent context.Context, buf *blob.Buffer, nodes []*nodeReads) bool {
	cfg, began := &s.r.Config, time.Now()
	defer cfg.Drives.Load.Add(parent, began, 1)
	ctx, cancel := context.WithTimeout(parent, cfg.ReadTimeout)
	defer cancel()
	done := make(chan struct{}, len(nodes))
	for _, n := range nodes {
		buf.Retain()
		go func() {
			growStack(0)
			n.ep.ReadBatch(ctx, n.reads)
			buf.Release()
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
func (s *Slice) refetch(ctx context.Context, r *sliceRead) bool {
	g := r.src.g
	f := s.r.newFetch(r.src, window{r.bodyOff, min(int64(r.Length), g.BodyLen-r.bodyOff)})
	if f.main = s.r.Windows.TryGet(ctx, f.bufferSize()); f.main == nil || f.fill(ctx) != nil {
		return false
	}
	defer f.release()
	dst := r.Dst
	for p := range g.Plan(f.win.off, f.win.n) {
		dst = dst[copy(dst, f.bytes(p)):]
	}
	return true
}
