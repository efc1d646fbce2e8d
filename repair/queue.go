package repair

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/blob"
	"objstore/internal/ident"
	"objstore/metadata"
)

// job is a repair row to work on.
type job struct {
	group ident.Group
	row   metadata.RepairRow
	read  time.Time // when the row was read
}

// repairRound goes once over the repair rows of every group led here and hands those that are due to the workers. It
// waits for workers, never for a row: one large shard or stuck drive holds up only itself. Rows are in the order of what is left of
// their blobs; a round may take days, and what becomes more urgent than the row that it is at is looked for meanwhile.
func (w *Worker) repairRound(ctx context.Context, jobs chan<- *job) time.Duration {
	r := &round{w: w, jobs: jobs, looked: time.Now(), look: urgentEvery}
	for _, g := range w.deps.Leads() {
		r.group(ctx, g, noPriority)
	}
	w.prune()
	if r.handed {
		return pause(roundInterval, r.took)
	}
	return pause(idleInterval, r.took)
}

const noPriority = 1 + math.MaxUint8 // above that of any row

// round is one of repairRound.
type round struct {
	w      *Worker
	jobs   chan<- *job
	handed bool          // a row was due
	took   time.Duration // by queries
	looked time.Time     // when more urgent rows were looked for last
	look   time.Duration // how long until that is done again
}

// group hands over the rows of a group that are due, up to those of a priority.
func (r *round) group(ctx context.Context, g ident.Group, below int) {
	for after := ""; ctx.Err() == nil && slices.Contains(r.w.deps.Leads(), g); { // another leader repairs them itself
		a, err := r.w.query(ctx, g, &metadata.Query{Op: metadata.QueryRepair, After: after, Max: pageRows}, &r.took)
		if err != nil {
			return // no leader now: the next round finds the new one
		}
		read := time.Now()
		for i := range a.Repairs {
			row := &a.Repairs[i]
			priority := int(row.Priority)
			if row.Lost { // they come last
				priority = math.MaxUint8
			}
			if priority >= below {
				return
			}
			if below == noPriority && time.Since(r.looked) >= r.look {
				r.urgent(ctx, priority)
			}
			if !r.w.take(row) {
				continue
			}
			r.handed = true
			select {
			case r.jobs <- &job{group: g, row: *row, read: read}:
			case <-ctx.Done():
				return
			}
		}
		if !a.Truncated {
			return
		}
		after = a.Next
	}
}

// urgent hands over, of all groups, what is more urgent than this priority.
func (r *round) urgent(ctx context.Context, than int) {
	before := r.took
	for _, g := range r.w.deps.Leads() {
		r.group(ctx, g, than)
	}
	r.looked, r.look = time.Now(), max(urgentEvery, scanShare*(r.took-before))
}

// work repairs rows, one at a time.
func (w *Worker) work(ctx context.Context, jobs <-chan *job) {
	for {
		select {
		case <-ctx.Done():
			return
		case j := <-jobs:
			w.repairRow(ctx, j)
		}
	}
}

// take says whether a row is to be tried now, and if so keeps others from trying it: it is old enough, not backed off,
// and its drive is there and answers.
func (w *Worker) take(row *metadata.RepairRow) bool {
	// A row that is younger than it can be was stamped by a clock that has been put right since: it would wait for years.
	if age := time.Since(time.UnixMilli(row.Created)); !row.Checked && age.Abs() < w.cfg.CommitAge {
		return false
	}
	d := w.drive(&row.Blob, row.Index)
	newlyLost := !row.Lost && inRetiredPG(w.deps.Source.View(), &row.Blob)
	if !newlyLost && (d == nil || d.State == cluster.DriveRemoved || !w.deps.Alive(d.Node)) {
		return false
	}
	id := rowID{row.Blob.ID, row.Index}
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, busy := w.mu.flight[id]; busy {
		return false
	}
	if r, tried := w.mu.retry[id]; tried && time.Now().Before(r.at) {
		return false
	}
	if !newlyLost && !w.drives.Health(d.ID).Admit(blob.Writes) {
		return false
	}
	w.mu.flight[id] = struct{}{}
	return true
}

// repairRow brings one shard back: it asks the drive first (a late shard may have landed), then rebuilds.
func (w *Worker) repairRow(ctx context.Context, j *job) {
	row := &j.row
	id := rowID{row.Blob.ID, row.Index}
	o := outcome{group: j.group, bucket: row.Bucket, row: id, pg: row.Blob.PG}
	if time.Since(j.read) > rowLife {
		w.settle([]rowID{id}, false)
		return
	}
	err := w.tryRow(ctx, j, &o)
	if blob.IsStale(err) {
		w.refresh(ctx)
	}
	if err != nil {
		w.mu.Lock()
		w.backOffLocked(id, row.Lost || o.ended != nil)
		w.mu.Unlock()
	}
	if o.landing != nil || o.ended != nil {
		w.send(ctx, o)
		return
	}
	w.settle([]rowID{id}, false)
	if err != nil && !row.Lost && !expected(err) {
		w.failed(ctx, fmt.Sprintf("shard %s.%d", row.Blob.ID, row.Index), err)
	}
}

// backOffLocked makes a row wait, a lost one for long.
func (w *Worker) backOffLocked(id rowID, lost bool) {
	r, known := w.mu.retry[id]
	if !known && len(w.mu.retry) >= maxRemembered {
		for other := range w.mu.retry {
			delete(w.mu.retry, other) // it is tried once more, early
			break
		}
	}
	r.delay = retry.Next(r.delay, backoffMin, backoffMax)
	if lost {
		r.delay = backoffMax
	}
	r.at = time.Now().Add(r.delay)
	w.mu.retry[id] = r
}

// settle ends the work on rows. Those that failed wait before they are tried again.
func (w *Worker) settle(rows []rowID, failed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range rows {
		delete(w.mu.flight, id)
		if failed {
			w.backOffLocked(id, false)
		}
	}
}

// prune forgets back-offs that ended long ago: their rows are gone, or led elsewhere.
func (w *Worker) prune() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, r := range w.mu.retry {
		if time.Since(r.at) > 2*backoffMax {
			delete(w.mu.retry, id)
		}
	}
}
