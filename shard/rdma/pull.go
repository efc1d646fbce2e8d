package rdma

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
)

// transfer is one pull. Its fields but done are guarded by the endpoint's lock, and free to read once done is closed.
type transfer struct {
	pending int
	err     error
	reason  shard.Reason
	done    chan struct{} // closed when nothing of it is posted any more
}

// read is one READ of at most a chunk, within one slab on either side.
type read struct {
	local  verbs.SGE
	remote verbs.Remote
}

// Pull implements shard.Mover.
func (f *Fabric) Pull(ctx context.Context, node ident.Node, descriptor []byte, dst []byte) error {
	const op = "rdma.pull"
	d, backup, err := parseDescriptors(descriptor)
	if err != nil {
		return err
	}
	if d.length() != len(dst) {
		return shard.Unmoved(op, shard.ReasonDescriptor, "node %d offers %d bytes, expected %d", node, d.length(), len(dst))
	}
	at, ok := f.mem.offset(dst)
	if !ok {
		return shard.Unmoved(op, shard.ReasonUnregistered, "the destination is not registered")
	}
	if backup.count > 0 {
		return f.pullWithBackup(ctx, node, &d, &backup, at)
	}
	e, err := f.of(ctx, node, d.gen)
	if err != nil {
		if !f.hasGeneration(node, d.gen) {
			f.noteUnknown(node, d.gen)
		}
		return err
	}
	return e.pull(ctx, e.reads(&d, at))
}

// reads cuts a transfer into READs.
func (e *endpoint) reads(d *descriptor, at int) []read {
	rs := make([]read, 0, postBatch)
	for _, p := range d.pieces[:d.count] {
		for off := 0; off < int(p.length); {
			slab, in := at/slabSize, at%slabSize
			n := min(int(p.length)-off, e.chunk, slabSize-in)
			reg := e.o.slabs[slab]
			rs = append(rs, read{verbs.SGE{Addr: reg.Addr(in), Length: uint32(n), Key: reg.LKey()}, verbs.Remote{Addr: p.addr + uint64(off), Key: p.key}})
			off += n
			at += n
		}
	}
	return rs
}

// pull takes the permits, posts, and waits until nothing is posted any more. The peer's own permits come first,
// so that a pull which waits for a silent peer holds none of the rail's.
func (e *endpoint) pull(ctx context.Context, rs []read) error {
	const op = "rdma.pull"
	r, o := e.r, e.o
	var n int64
	for i := range rs {
		n += int64(rs[i].local.Length)
	}
	count := int64(len(rs))
	deadline := time.Now().Add(permitWait)
	if err := acquire(ctx, deadline, e.share, n); err != nil {
		return shard.Unmoved(op, unlessEnded(ctx, shard.ReasonPermit), "no permit for %d bytes from node %d: %w", n, e.p.node, err)
	}
	defer e.share.Release(n)
	if err := acquire(ctx, deadline, e.credits, count); err != nil {
		return shard.Unmoved(op, unlessEnded(ctx, shard.ReasonPermit), "no room for %d READs towards node %d: %w", count, e.p.node, err)
	}
	defer e.credits.Release(count)
	if err := acquire(ctx, deadline, o.bytes, n); err != nil {
		return shard.Unmoved(op, unlessEnded(ctx, shard.ReasonPermit), "no permit for %d bytes on %s: %w", n, r.cfg, err)
	}
	defer o.bytes.Release(n)
	if err := acquire(ctx, deadline, o.slots, count); err != nil {
		return shard.Unmoved(op, unlessEnded(ctx, shard.ReasonPermit), "no permit for %d READs on %s: %w", count, r.cfg, err)
	}
	defer o.slots.Release(count)
	defer r.n.inflight(o, n)()
	tr := &transfer{done: make(chan struct{})}
	if err := e.post(tr, rs); err != nil {
		return err
	}
	e.await(ctx, tr)
	if tr.err != nil {
		r.n.failed.Add(1)
		return oerr.E(op, oerr.Unavailable, &shard.NotMoved{Reason: tr.reason, Err: tr.err})
	}
	r.n.pulled.Add(uint64(n))
	return nil
}

// unlessEnded returns reason, or ReasonEnded if the wait failed because the caller gave up.
func unlessEnded(ctx context.Context, reason shard.Reason) shard.Reason {
	if ctx.Err() != nil {
		return shard.ReasonEnded
	}
	return reason
}

// acquire takes n permits by the deadline. It sets a timer only if it has to wait.
func acquire(ctx context.Context, deadline time.Time, permits *semaphore.Weighted, n int64) error {
	if ctx.Err() == nil && permits.TryAcquire(n) {
		return nil
	}
	wait, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return permits.Acquire(wait, n)
}

// await returns when nothing of tr is posted any more. An endpoint on which nothing completes for too long is given up;
// the limit is shorter once the caller does not want the bytes any more.
func (e *endpoint) await(ctx context.Context, tr *transfer) {
	began := time.Now()
	limit, ended := stallLimit, ctx.Done()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		select {
		case <-tr.done:
			return
		case <-ended:
			ended, limit, began = nil, stallEnded, time.Now()
			timer.Reset(limit)
			continue
		case <-timer.C:
		}
		since := began
		if last := e.began.Add(time.Duration(e.last.Load())); last.After(since) {
			since = last
		}
		if left := limit - time.Since(since); left > 0 {
			timer.Reset(left)
			continue
		}
		e.r.n.stalled.Add(1)
		e.retire(shard.ReasonStalled)
		<-tr.done // by a flush, or by the destruction of the queue pairs
		return
	}
}
