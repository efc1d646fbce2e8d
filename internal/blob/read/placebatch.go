package read

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/blob"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// BatchPlacer is a Placer that sends a node several placements in one message. The message and its
// wake-ups cost as much CPU as reading and verifying a placement's bytes. A read therefore collects
// placements for each node, across parts, and sends them when the batch is full or the range ends.
type BatchPlacer interface {
	Placer
	// PlacementLimits returns the most placements of one batch, and how many must be under way to
	// keep the client's port busy.
	PlacementLimits() (batch, inFlight int)
	// PlaceBatch is Place for several placements. After an error, none of them counts as placed.
	PlaceBatch(ctx context.Context, node ident.Node, ps []shard.Placement) error
}

// placeJob is a placement that has not been sent yet.
type placeJob struct {
	p        *shard.Placement
	holder   *blob.Target
	fallback unplaced
	failed   *atomic.Bool // shared by the jobs of one shard: after a failure, its rest is written
}

// add puts a job into its node's batch, and starts the batch if it is full.
func (x *placing) add(job placeJob) {
	if job.holder.Next != nil { // the shard is being moved, so it may have to be asked for elsewhere
		x.start([]placeJob{job})
		return
	}
	node := job.holder.Node
	if x.batches[node] = append(x.batches[node], job); len(x.batches[node]) >= x.batchSize {
		x.start(x.batches[node])
		delete(x.batches, node)
	}
}

// start waits for room and runs a batch on its own goroutine. It drops the batch if the read has
// been cancelled.
func (x *placing) start(jobs []placeJob) {
	if x.room.Acquire(x.ctx, int64(len(jobs))) != nil {
		return
	}
	x.running.Go(func() {
		defer x.room.Release(int64(len(jobs)))
		wanted := jobs[:0]
		for _, job := range jobs {
			if job.failed.Load() {
				x.leave(job.fallback)
			} else {
				wanted = append(wanted, job)
			}
		}
		if len(wanted) == 0 || x.placeBatch(wanted) {
			return
		}
		for _, job := range wanted {
			job.failed.Store(true)
			x.leave(job.fallback)
		}
	})
}

// placeBatch reports whether the jobs' node placed all of them.
func (x *placing) placeBatch(jobs []placeJob) bool {
	first := jobs[0]
	if len(jobs) == 1 {
		return x.place(first.fallback.src, first.holder, first.p)
	}
	ps := make([]shard.Placement, len(jobs))
	for i, job := range jobs {
		ps[i] = *job.p
	}
	err := x.p.(BatchPlacer).PlaceBatch(x.ctx, first.holder.Node, ps)
	if oerr.Is(err, oerr.Unavailable) {
		for _, job := range jobs {
			job.holder.Health.Failed(err, time.Now())
		}
	}
	return err == nil
}
