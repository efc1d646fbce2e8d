package replicator

import (
	"cmp"
	"time"

	"objstore/copier"
	"objstore/internal/base/retry"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

const (
	minPassPause, maxPassPause = time.Second, 10 * time.Second
	maxCostPause               = 5 * time.Minute

	recheckDelay = 10 * time.Second
	maxRechecks  = 256
)

// retryPass goes through the retry rows again and again, a few at a time, so they take no memory.
// The pause between two passes grows by the time that failed attempts took. A few keys thus recover
// within seconds, while thousands, or a huge object, do not keep the destination busy.
type retryPass struct {
	queued map[string]int // unfinished retry jobs by key
	after  string         // the query's cursor; "" between passes
	passes int            // since there were no rows
	due    time.Time
	cost   time.Duration
}

type retryJob struct {
	position      uint64
	attempts      uint32
	conflictSince int64 // Unix milliseconds, or 0
}

func newRetryJob(row *metadata.Retry) *retryJob {
	job := &retryJob{position: row.Position, attempts: row.Attempts}
	if row.Reason == metadata.RetryConflict {
		job.conflictSince = row.Since
	}
	return job
}

func (p *retryPass) add(q *delivery.Queue, row *metadata.Retry) {
	p.queued[row.Key]++
	q.Add(row.Key, newRetryJob(row))
}

func (p *retryPass) finish(t *delivery.Task) {
	for _, job := range t.Jobs {
		if _, ok := job.(*retryJob); ok {
			p.queued[t.Key]--
		}
	}
	if p.queued[t.Key] == 0 {
		delete(p.queued, t.Key)
	}
}

// planRetries adds the next retry rows. It returns when it can go on by itself, or zero.
func (c *consumer) planRetries(q *delivery.Queue, now time.Time) (time.Time, error) {
	p := &c.retries
	if c.state.Retries == 0 {
		*p = retryPass{queued: p.queued, due: now.Add(minPassPause)}
		return time.Time{}, nil
	}
	if p.after == "" {
		if due := p.due.Add(min(p.cost, maxCostPause)); now.Before(due) {
			return due, nil
		}
		p.cost = 0
	}
	room := q.Parallel()/2 - len(p.queued)
	if room <= 0 {
		return time.Time{}, nil
	}
	a, err := ask(&c.sub, &metadata.Query{Op: metadata.QueryRetries, After: p.after, Max: room})
	if err != nil {
		return time.Time{}, err
	}
	for i := range a.Replication.Retries {
		if row := &a.Replication.Retries[i]; p.queued[row.Key] == 0 && !c.progress.updates(row.Key) {
			p.add(q, row)
		}
	}
	p.after = a.Next
	if a.Truncated {
		return now, nil
	}
	p.passes++
	p.due = now.Add(retry.Backoff(p.passes, minPassPause, maxPassPause))
	return p.due, nil
}

// listedConflict returns a job for the key's conflict, or nil. Any change may have settled it, and a
// wait would still report it until the next pass.
func (c *consumer) listedConflict(key string) *retryJob {
	if row := c.row(key); row.Reason == metadata.RetryConflict {
		return newRetryJob(&row)
	}
	return nil
}

// row returns a key's retry row as of the next commit. It is zero if there is none, or it cannot be read.
func (c *consumer) row(key string) metadata.Retry {
	update := c.progress.rows[key]
	if c.progress.inFlight != nil {
		update = cmp.Or(update, c.progress.inFlight.rows[key])
	}
	row := update.row
	if update == (rowUpdate{}) && c.state.Retries > 0 {
		last := len(key) - 1
		before := string(append([]byte(key[:last]), key[last]-1)) + aboveKeys
		a, err := ask(&c.sub, &metadata.Query{Op: metadata.QueryRetries, After: before, Max: 1})
		if err == nil && len(a.Replication.Retries) > 0 {
			row = &a.Replication.Retries[0]
		}
	}
	if row == nil || row.Key != key {
		return metadata.Retry{}
	}
	return *row
}

// recheckJob compares a key once more. A request whose response was lost, or that an earlier leader
// sent, can take effect after the copy that replaced it. The copier then finds and removes the
// duplicate. Rechecks are not durable: a resync finds whatever they miss.
type recheckJob struct {
	key      string
	position uint64
	changed  []string // as in copier.Request
	unlocks  map[string]copier.Locks
	due      time.Time
}

// scheduleRecheck follows a successful attempt. If that wrote nothing, no request was outstanding.
func (c *consumer) scheduleRecheck(a *attempt) {
	switch {
	case a.result.Versions+a.result.Markers+a.result.Updated == 0 || len(c.rechecks) == maxRechecks:
		return
	case a.task.Failures > 0 || a.retried != nil:
	case c.suspects > 0 && (a.task.Tried || a.walked != nil): // the first unfinished keys were in flight
		c.suspects--
	default:
		return
	}
	c.rechecks = append(c.rechecks, recheckJob{a.task.Key, a.position, a.request.Changed, a.request.Unlocks,
		time.Now().Add(recheckDelay)})
}

// planRechecks adds the rechecks that are due, and returns when the next is, or zero.
func (c *consumer) planRechecks(q *delivery.Queue, now time.Time) time.Time {
	for ; len(c.rechecks) > 0; c.rechecks = c.rechecks[1:] {
		job := c.rechecks[0]
		if now.Before(job.due) {
			return job.due
		}
		q.Add(job.key, job)
	}
	return time.Time{}
}
