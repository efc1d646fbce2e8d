package read

import (
	"context"
	"math"
	"time"

	"objstore/blob"
	"objstore/internal/base/retry"
)

// A late placement says little about its drive: it may be queued for the client's port, where
// sending the bytes a second time would only do harm. So the gateway first reads one block of it
// with an ordinary fetch, which keeps the drive's record and respects the budget of hedges. If that
// read loses against its hedge, the drive is at fault. The gateway then stops the request's
// placements on that node, which frees their share of the client's port, and sends those bytes
// itself. The other nodes continue: a batch reads hundreds of drives, of which one is often slow.
//
// The first requests that meet a hung drive thus wait two hedge delays longer than through the
// gateway, and later ones avoid the drive. A single stuck read on a drive that answers others is
// not hedged: it ends when its placement request times out.

// watch hedges a batch if a drive delays it. Call the result when the batch has ended.
func (x *Placing) watch(jobs []placeJob, began time.Time) (stop func()) {
	if !x.selective {
		return func() {}
	}
	node := jobs[0].node
	ctx, cancel := context.WithCancel(node.ctx)
	hedgeDelay := jobs[0].holder.Health.Timeout(blob.ClassRead, x.r.HedgeMin, x.r.HedgeMax, x.r.HedgeCold)
	x.running.Add(1)
	timer := time.AfterFunc(hedgeDelay, func() {
		defer x.running.Done()
		for since := began; !x.anyDriveIsLate(ctx, jobs, since); {
			since = time.Now() // a drive may stall just after it has answered another read
			if !retry.Pause(ctx, hedgeDelay) {
				return
			}
			hedgeDelay = retry.Next(hedgeDelay, 0, math.MaxInt64) // only ctx limits it
		}
		node.stop()
		x.p.StopPlacing(jobs[0].holder.Node)
	})
	return func() {
		cancel()
		if timer.Stop() {
			x.running.Done()
		}
	}
}

// anyDriveIsLate tests the jobs' drives, except those that have answered a read begun after since.
func (x *Placing) anyDriveIsLate(ctx context.Context, jobs []placeJob, since time.Time) bool {
	if x.probing.Acquire(ctx, 1) != nil {
		return false
	}
	defer x.probing.Release(1)
	for i := len(jobs) - 1; i >= 0 && ctx.Err() == nil; i-- {
		if x.driveIsLate(ctx, jobs[i], since) {
			return ctx.Err() == nil
		}
	}
	return false
}

// driveIsLate reports whether other shards would be quicker than a job's drive.
func (x *Placing) driveIsLate(ctx context.Context, job placeJob, since time.Time) bool {
	switch health := job.holder.Health; {
	case health.Slow():
		return true
	case health.ServedAfter(since):
		return false
	}
	last := job.extent(job.p.Pieces[len(job.p.Pieces)-1]) // the least likely to have been read
	f := x.r.newFetch(last.Source, window{last.Off + last.N - 1, 1})
	if f.main = x.r.Windows.TryGet(ctx, f.bufferSize()); f.main == nil {
		return false
	}
	ref := job.holder.Ref
	x.r.Drives.OnEvent(blob.Event{Kind: blob.EventHedged, Blob: ref.Blob, Index: ref.Index, Drive: ref.Drive})
	if f.fill(ctx) != nil {
		return false
	}
	defer f.release()
	return f.reads[ref.Index].state != readGood
}
