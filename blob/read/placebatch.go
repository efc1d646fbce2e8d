package read

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// maxDriveBytes is the most that one batch reads from one drive. Few large batches fit in flight to
// a client, so without this limit a read would use few drives at a time.
const maxDriveBytes = 4 << 20

// placingNode is one node's part in a read.
//
// A message and its wake-ups cost as much CPU as reading and verifying a placement's bytes. A read
// therefore collects placements for each node, across parts, and sends them when the batch is full or
// the range ends.
type placingNode struct {
	ctx   context.Context // ends early if one of its drives is hedged
	stop  context.CancelFunc
	batch []placeJob // not full yet; belongs to the planner
}

func (x *Placing) node(id ident.Node) *placingNode {
	node := x.nodes[id]
	if node == nil {
		node = &placingNode{}
		node.ctx, node.stop = context.WithCancel(x.ctx)
		x.nodes[id] = node
	}
	return node
}

// placeJob is a placement that has not been sent yet.
type placeJob struct {
	p       *shard.Placement
	holder  *blob.Target
	node    *placingNode // of holder
	run     Extent       // that p is a part of
	offset  int64        // of run, in the client's memory
	failed  *atomic.Bool // shared by the jobs of one shard: after a failure, its rest is written
	avoided bool         // the node is not expected to reach the client
}

// detour returns why the job is not to be placed, if there is a reason.
func (job placeJob) detour() shard.Detour {
	switch {
	case job.node.ctx.Err() != nil: // or the whole read has failed, and then nothing is counted
		return shard.DetourHedged
	case job.failed.Load():
		return shard.DetourFailed
	case job.avoided:
		return shard.DetourAvoided
	}
	return shard.NoDetour
}

// weight returns the bytes that the job counts for in its batch, and in the read's room.
func (job placeJob) weight() int64 { return max(int64(job.p.Read.Length), minPlacementWeight) }

// extent returns the body bytes of one of the job's pieces.
func (job placeJob) extent(piece shard.Piece) Extent {
	x := job.run
	x.skip(int64(piece.Window) - job.offset)
	x.N = int64(piece.Len)
	return x
}

// fallBack queues the jobs' bytes for the gateway. Its fetch reports a shard that is missing or
// corrupt.
func (x *Placing) fallBack(jobs ...placeJob) {
	for _, job := range jobs {
		for _, piece := range job.p.Pieces {
			x.queue(job.extent(piece), job.detour())
		}
	}
}

// add puts a job into its node's batch, and starts the batch if it is full.
func (x *Placing) add(job placeJob) {
	if job.holder.Next != nil { // the shard is being moved, so it may have to be asked for elsewhere
		x.start([]placeJob{job})
		return
	}
	node := job.node
	if !x.fits(node.batch, job) {
		x.flush(node)
	}
	node.batch = append(node.batch, job)
	if !x.fits(node.batch, job) { // the next job is probably like this one
		x.flush(node)
	}
}

// fits reports whether a batch has room for job.
func (x *Placing) fits(batch []placeJob, job placeJob) bool {
	total, onDrive := job.weight(), job.weight()
	for i := range batch {
		total += batch[i].weight()
		if batch[i].holder.Ref.Drive == job.holder.Ref.Drive {
			onDrive += batch[i].weight()
		}
	}
	return len(batch) < x.limits.Batch && total <= x.limits.BatchBytes && onDrive <= maxDriveBytes
}

// flush starts a node's batch, if it has one.
func (x *Placing) flush(node *placingNode) {
	if len(node.batch) > 0 {
		x.start(node.batch)
		node.batch = nil
	}
}

// start waits for room and runs a batch on its own goroutine.
func (x *Placing) start(jobs []placeJob) {
	var weight int64
	for _, job := range jobs {
		weight += job.weight()
	}
	if x.room.Acquire(jobs[0].node.ctx, weight) != nil {
		x.fallBack(jobs...)
		return
	}
	x.running.Go(func() {
		defer x.room.Release(weight)
		wanted := jobs[:0]
		for _, job := range jobs {
			if job.detour() != shard.NoDetour {
				x.fallBack(job)
			} else {
				wanted = append(wanted, job)
			}
		}
		if len(wanted) > 0 {
			x.runBatch(wanted)
		}
	})
}

// runBatch places or queues the jobs. Its duration is no sample of the drives' latency, because it
// includes the wait for the client's port.
func (x *Placing) runBatch(jobs []placeJob) {
	began := time.Now()
	defer x.watch(jobs, began)()
	defer x.r.Drives.Load.Add(x.ctx, began, 1/float64(jobs[0].run.Source.g.K))
	placed := x.placeBatch(jobs)
	for _, job := range jobs {
		if !placed {
			job.failed.Store(true)
			x.fallBack(job)
		} else if job.holder.Next == nil {
			job.holder.Health.RecordRead(began, time.Now())
			job.holder.Health.RecordSuccess()
		}
	}
}

// placeBatch reports whether the jobs' node placed all of them.
func (x *Placing) placeBatch(jobs []placeJob) bool {
	first := jobs[0]
	if len(jobs) == 1 {
		return x.place(first.node.ctx, first.run.Source, first.holder, first.p)
	}
	ps := make([]shard.Placement, len(jobs))
	for i, job := range jobs {
		ps[i] = *job.p
	}
	err := x.p.PlaceBatch(first.node.ctx, first.holder.Node, ps)
	if oerr.Is(err, oerr.Unavailable) {
		for _, job := range jobs {
			job.holder.Health.RecordFailure(err, time.Now())
		}
	}
	return err == nil
}

// place has t place p, or the next healthy holder of the slot if that fails. It reports success.
// A Placer does not tell a missing shard from other refusals.
func (x *Placing) place(ctx context.Context, src *Source, t *blob.Target, p *shard.Placement) bool {
	for {
		err := x.p.Place(ctx, t.Node, p)
		if oerr.Is(err, oerr.Unavailable) { // else it may have been the client that did not answer
			t.Health.RecordFailure(err, time.Now())
		}
		if err == nil || t.Next == nil || x.r.rank(src, t.Next, time.Now()) > rankGood {
			return err == nil
		}
		t = t.Next
		next := *p
		next.Read.Ref = t.Ref
		p = &next
	}
}
