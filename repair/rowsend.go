package repair

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
)

// rowQueue holds the repair rows that this leader has taken for one node.
//
// A rebuild reads k times what it writes. A leader that refilled a node itself would read
// petabytes, so it only sends the rows, and the shard's node does the work (rowtarget.go). Each node
// has its own queue and requests, and never waits for another.
//
// Invariant: a row is in Worker.mu.flight from its take until it is settled. It lands only with the
// drive and incarnation that acknowledged its shard, which land checks against the map.
type rowQueue struct {
	w       *Worker
	node    ident.Node
	ownScan atomic.Bool   // a round for this node alone is running
	taken   chan struct{} // wakes that round when rows have left
	mu      struct {
		sync.Mutex
		jobs    []*job // the most urgent first
		senders int
	}
}

func (w *Worker) queueOf(node ident.Node) *rowQueue {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.queues[node] == nil {
		w.mu.queues[node] = &rowQueue{w: w, node: node, taken: make(chan struct{}, 1)}
	}
	return w.mu.queues[node]
}

// full reports whether a whole batch of rows below this priority is waiting. A scan then adds no
// further page, which bounds the queue.
func (q *rowQueue) full(below int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.mu.jobs) >= maxBatchShards && priorityOf(&q.mu.jobs[maxBatchShards-1].row) < below
}

// add queues rows, and starts a sender if the window has room.
func (q *rowQueue) add(ctx context.Context, jobs []*job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.jobs = append(q.mu.jobs, jobs...)
	slices.SortStableFunc(q.mu.jobs, func(a, b *job) int {
		return cmp.Or(cmp.Compare(priorityOf(&a.row), priorityOf(&b.row)), a.read.Compare(b.read))
	})
	if len(q.mu.jobs) > 0 && q.mu.senders < q.w.window() {
		q.mu.senders++
		q.w.rowWork.Go(func() {
			for batch := q.next(); len(batch) > 0 && ctx.Err() == nil; batch = q.next() {
				q.send(ctx, batch)
			}
		})
	}
}

// next removes a batch from the queue. If there is none, the calling sender must end.
func (q *rowQueue) next() []*job {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := slices.Clone(q.mu.jobs[:min(len(q.mu.jobs), maxBatchShards)])
	q.mu.jobs = slices.Delete(q.mu.jobs, 0, len(batch))
	if len(batch) == 0 {
		q.mu.senders--
	}
	retry.Signal(q.taken)
	return batch
}

// send makes one request. Rows for which the node had no time go back into the queue.
func (q *rowQueue) send(ctx context.Context, batch []*job) {
	batch = q.w.stillDue(batch)
	if len(batch) == 0 {
		return
	}
	var later []*job
	for i, result := range q.call(ctx, batch) {
		if result.State == shardLater {
			later = append(later, batch[i])
		} else {
			q.w.conclude(ctx, batch[i], result)
		}
	}
	if len(later) == len(batch) { // a node that is stopping says so at once
		retry.Pause(ctx, batchDelay)
	}
	q.add(ctx, later)
}

// stillDue leaves to a later round the rows that are old, led elsewhere, or whose drive has begun to fail.
func (w *Worker) stillDue(jobs []*job) []*job {
	leads := w.deps.Leads()
	return slices.DeleteFunc(jobs, func(j *job) bool {
		if time.Since(j.read) > rowLife {
			defer retry.Signal(w.kicks.repair)
		} else if slices.Contains(leads, j.group) && (j.probe || w.drives.Health(j.drive).Healthy(blob.Writes)) {
			return false
		}
		w.settle([]rowID{j.id()}, false)
		return true
	})
}

// call returns a result for each row.
func (q *rowQueue) call(ctx context.Context, batch []*job) []shardResult {
	w := q.w
	if q.node == w.cfg.Self || w.deps.Peers == nil {
		return w.repairRows(ctx, batch)
	}
	req := encodeRowsRequest(w.deps.Source.View().Epoch, batch)
	reply := w.callMover(ctx, q.node, wire.MethodRepairShards, req, len(batch), rebuildTimeout)
	for i, result := range reply.Results {
		if result.State == shardRefused {
			w.note(ctx, batch[i].drive, blob.Writes, oerr.E("repair.rows", oerr.Unavailable, nil))
		} else if result.State != shardLater {
			w.note(ctx, batch[i].drive, blob.Writes, nil)
		}
	}
	return reply.Results
}

// conclude has the result of a row written into its group, or lets the row wait.
func (w *Worker) conclude(ctx context.Context, j *job, result shardResult) {
	row := &j.row
	if result.State != shardMoved {
		w.mu.Lock()
		w.backOffLocked(j.id(), row.Lost || result.State == shardLost)
		w.mu.Unlock()
	}
	o := outcome{group: j.group, bucket: row.Bucket, row: j.id(), pg: row.Blob.PG}
	switch result.State {
	case shardMoved:
		o.landing = &metadata.Landing{Key: row.Key, Blob: row.Blob.ID, Index: row.Index,
			Drive: result.Drive, Incarnation: result.Incarnation, Digest: row.Blob.Digests[row.Index]}
	case shardLost:
		o.ended = &metadata.RepairOutcome{Blob: row.Blob.ID, Index: row.Index, State: metadata.RepairLost}
	default:
		w.settle([]rowID{j.id()}, false)
		return
	}
	w.send(ctx, o)
}
