package repair

import (
	"context"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/shard"
)

// driveClocks spaces out what checks read of each drive. A drive that is behind delays only work on itself, as far as there are
// slots for others. It holds one time for each drive that was ever asked.
type driveClocks struct {
	mu   sync.Mutex
	free map[ident.Drive]time.Time // when the work that was booked on the drive will be through
}

// book reserves the drive for this long and returns how long it is until then.
func (p *driveClocks) book(d ident.Drive, cost time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.free == nil {
		p.free = map[ident.Drive]time.Time{}
	}
	begin := p.free[d]
	if begin.Before(now) {
		begin = now
	}
	p.free[d] = begin.Add(cost)
	return begin.Sub(now)
}

// pace waits so that what is read of a drive stays below this share of its rate; false when ctx ended. Each shard costs a
// block at least.
func (w *Worker) pace(ctx context.Context, d ident.Drive, bytes int64, share float64) bool {
	rate := w.scrubRate()
	if rate <= 0 {
		return ctx.Err() == nil
	}
	cost := float64(max(bytes, shard.BlockSize)) / (rate * share) * float64(time.Second)
	return retry.Pause(ctx, w.paces.book(d, time.Duration(cost), time.Now()))
}

// whole is the share of who alone reads a drive.
const whole = 1.0

// share is this node's part of each drive's rate. The nodes that are scrubbing divide the rate equally, so a single busy
// group gets all of it. If it is not known who is scrubbing, every group has an equal part.
func (w *Worker) share(ctx context.Context) float64 {
	if w.scrubRate() <= 0 {
		return whole
	}
	if st := w.clusterStatus(ctx); !st.incomplete {
		return whole / float64(1+st.scrubbers)
	}
	all := len(w.deps.Source.View().Groups) - 1 // group 0 has no shards
	led := len(w.deps.Leads())
	if all <= 0 || led >= all {
		return whole
	}
	return float64(max(led, 1)) / float64(all)
}
