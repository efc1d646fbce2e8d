package repair

import (
	"context"
	"math"
	"slices"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata"
)

// job is a repair row to work on.
type job struct {
	group   ident.Group
	row     metadata.RepairRow
	overdue bool // it has been tried for eight minutes and more, by a clock that does not step

	// Only the leader knows these.
	read  time.Time // when the row was read
	drive ident.Drive
	probe bool // it is sent although its drive may be failing
}

func (j *job) id() rowID { return rowID{j.row.Blob.ID, j.row.Index} }

// repairRound goes once over the repair rows of every group led here, and queues those that are due for their nodes.
func (w *Worker) repairRound(ctx context.Context) time.Duration {
	r := &round{w: w}
	r.run(ctx)
	w.prune()
	if r.handed {
		return pause(roundInterval, r.took)
	}
	return pause(idleInterval, r.took)
}

const noPriority = 1 + math.MaxUint8 // above that of any row

// priorityOf returns a row's place in the order of a scan. Lost rows come last.
func priorityOf(row *metadata.RepairRow) int {
	if row.Lost {
		return math.MaxUint8
	}
	return int(row.Priority)
}

// round is one scan of the repair rows, which are in the order of what is left of their blobs. It may take hours, so
// it looks for more urgent rows meanwhile.
//
// The rows of all nodes are mixed, and a scan that waited for one node would hold up the others. The common round
// therefore never waits for a queue. A node whose queue is full gets a round of its own, which does.
type round struct {
	w      *Worker
	only   *rowQueue     // nil in the common round
	handed bool          // a row was due
	took   time.Duration // by queries
	looked time.Time     // when more urgent rows were looked for last
	look   time.Duration // how long until that is done again
}

func (r *round) run(ctx context.Context) {
	r.looked, r.look = time.Now(), urgentEvery
	for _, g := range r.w.deps.Leads() {
		r.group(ctx, g, noPriority)
	}
}

// group hands over the rows of a group that are due, up to those of a priority.
func (r *round) group(ctx context.Context, g ident.Group, below int) {
	for after := ""; ctx.Err() == nil && slices.Contains(r.w.deps.Leads(), g); { // another leader repairs them itself
		before := r.took
		a, err := r.w.query(ctx, g, &metadata.Query{Op: metadata.QueryRepair, After: after, Max: pageRows}, &r.took)
		if err != nil {
			return // no leader now: the next round finds the new one
		}
		rows := slices.DeleteFunc(a.Repairs, func(row metadata.RepairRow) bool { return priorityOf(&row) >= below })
		if len(rows) == 0 {
			return
		}
		if r.hand(ctx, g, rows) == len(rows) { // reading a backlog twice must not take a whole core
			retry.Pause(ctx, min(countPause*(r.took-before), roundInterval))
		}
		r.wait(ctx, priorityOf(&rows[len(rows)-1]))
		if !a.Truncated || len(rows) < len(a.Repairs) {
			return
		}
		after = a.Next
	}
}

// hand queues the rows that are due. It returns how many the common round has left to other rounds.
func (r *round) hand(ctx context.Context, g ident.Group, rows []metadata.RepairRow) (left int) {
	w, read := r.w, time.Now()
	due := map[*rowQueue][]*job{}
	for i := range rows {
		node := w.cfg.Self
		d := w.drive(&rows[i].Blob, rows[i].Index)
		if d != nil {
			node = d.Node
		}
		switch q := w.queueOf(node); {
		case r.only != nil && r.only != q:
		case r.only == nil && q.ownScan.Load():
			left++
		default:
			if j := (&job{group: g, row: rows[i], read: read}); w.take(j, d) {
				due[q] = append(due[q], j)
			}
		}
	}
	for q, jobs := range due {
		r.handed = true
		if q.full(noPriority) && q.ownScan.CompareAndSwap(false, true) {
			w.rowWork.Go(func() {
				(&round{w: w, only: q}).run(ctx)
				q.ownScan.Store(false)
				retry.Signal(w.kicks.repair)
			})
		}
		q.add(ctx, jobs)
	}
	return left
}

// wait returns when the round may read on from a row of this priority. Now and then it hands over, of all groups,
// what is more urgent.
func (r *round) wait(ctx context.Context, priority int) {
	for ctx.Err() == nil {
		if time.Since(r.looked) >= r.look {
			before := r.took
			r.looked = time.Now()
			for _, g := range r.w.deps.Leads() {
				r.group(ctx, g, priority)
			}
			r.looked, r.look = time.Now(), max(urgentEvery, scanShare*(r.took-before))
		}
		if r.only == nil || !r.only.full(priority+1) {
			return
		}
		retry.Wait(ctx, r.only.taken, urgentEvery)
	}
}

// take says whether a row is to be tried now, and if so keeps others from trying it: it is old enough, not backed off,
// and its drive d is there and answers.
func (w *Worker) take(j *job, d *cluster.Drive) bool {
	row := &j.row
	// A row that is younger than it can be was stamped by a clock that has been put right since: it would wait for years.
	if age := w.deps.Clock.Now().Sub(time.UnixMilli(row.Created)); !row.Checked && age.Abs() < w.cfg.CommitAge {
		return false
	}
	newlyLost := !row.Lost && inRetiredPG(w.deps.Source.View(), &row.Blob)
	if !newlyLost && (d == nil || d.State == cluster.DriveRemoved || !w.deps.Alive(d.Node)) {
		return false
	}
	id := j.id()
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, busy := w.mu.flight[id]; busy {
		return false
	}
	if r, tried := w.mu.retry[id]; tried && time.Now().Before(r.at) {
		return false
	}
	if d != nil {
		j.drive = d.ID
	}
	j.probe = d == nil || !w.drives.Health(d.ID).Healthy(blob.Writes)
	if !newlyLost && !w.drives.Health(d.ID).Admit(blob.Writes) {
		return false
	}
	j.overdue = w.mu.retry[id].delay == backoffMax
	w.mu.flight[id] = struct{}{}
	return true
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
