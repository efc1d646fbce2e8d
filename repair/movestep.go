package repair

import (
	"context"
	"slices"
	"sync"
)

// Requests in flight from one leader to one node, for moves and again for repair rows. They share
// a connection with metadata calls, so they stay far below wire.DefaultMaxConcurrent.
const (
	minWindow = 4
	maxWindow = 16
)

// minBatchShards keeps the queries and deletes at the end of each batch a small part of its work.
const minBatchShards = 16

// maxOpenSteps is how far a scan may run ahead of its cursor.
const maxOpenSteps = 256

// window returns the number of requests in flight to one node. It takes that node to be like this one.
func (w *Worker) window() int { return min(max(w.cfg.Concurrency/4, minWindow), maxWindow) }

// moveStep is a range of rows that a pass has read.
type moveStep struct {
	end   passPosition
	bytes map[moveID]int64 // of its shards, without garbage
	open  int              // batches that have not ended
}

// pipeline is the sliding window of a pass. A batch ends with its slowest shard, which may be a
// thousand times the size of the others. The target would idle meanwhile, so the pass reads on and
// keeps several batches in flight.
//
// Invariant: the cursor passes a step only when its batches and all earlier ones have ended.
type pipeline struct {
	pass    *movePass
	steps   []*moveStep // that the cursor has not passed, in order
	running int         // batches
	ended   chan *moveStep
	senders *sync.WaitGroup
}

// send starts the batches of a step, each as soon as the window has room.
func (l *pipeline) send(ctx context.Context, shards []moveShard, end passPosition) error {
	size := maxBatchShards
	if l.running == 0 { // a short scan must fill the window too
		size = min(max(len(shards)/cap(l.ended)+1, minBatchShards), size)
	}
	batches := slices.Collect(slices.Chunk(shards, size))
	step := &moveStep{end: end, bytes: map[moveID]int64{}, open: len(batches)}
	for i := range shards {
		if s := &shards[i]; !s.garbage {
			step.bytes[s.move()] += s.length()
		}
	}
	l.steps = append(l.steps, step)
	for _, batch := range batches {
		if err := l.wait(ctx, cap(l.ended)-1); err != nil {
			return err
		}
		l.running++
		l.senders.Go(func() {
			l.pass.sendAll(ctx, batch)
			l.ended <- step
		})
	}
	return l.wait(ctx, cap(l.ended))
}

// wait advances the cursor until at most this many batches are running.
func (l *pipeline) wait(ctx context.Context, most int) error {
	for ctx.Err() == nil { // a batch that was cut short also ends
		for len(l.steps) > 0 && l.steps[0].open == 0 {
			if err := l.pass.advance(l.steps[0]); err != nil {
				return err
			}
			l.steps = slices.Delete(l.steps, 0, 1)
		}
		if l.running <= most && len(l.steps) <= maxOpenSteps && len(l.ended) == 0 {
			return nil
		}
		step := <-l.ended
		step.open--
		l.running--
	}
	return ctx.Err()
}
