package delivery

import (
	"slices"
	"time"

	"objstore/internal/base/retry"
	"objstore/metadata"
)

// downAfter is how many different keys must fail in a row before the target counts as down.
const downAfter = 3

func backoff(failures int) time.Duration {
	return retry.Backoff(failures, 50*time.Millisecond, 2*time.Second)
}

// Queue holds the work of one subscriber that has been read and is not done.
//
// Each key has a lane, with one task in flight. Keys finish in any order, and what is done is
// forgotten at once, so a slow key holds the cursor but takes no room from the others. For example,
// if positions 5 to 900 have been read and only 7 is pending, the queue has one change, and the
// cursor is 6.
//
// A key that fails waits for its own backoff. When several fail in a row, the target is down: only
// one task is then started after each backoff, and the first answer releases the rest.
//
// Invariant: every change up to Cursor was done, not wanted, released or dropped by the log.
type Queue struct {
	parallel int
	coalesce bool // a task takes all changes of its key

	// Each lane is either running, or in one of the two lists.
	lanes   map[string]*lane
	ready   []*lane // in order of arrival
	failed  []*lane // by lane.due
	running int

	changes int    // in all lanes
	read    uint64 // the last position that was read
	skipped uint64 // the last position that was passed without this queue

	answers  uint64 // 1 + the attempts that the target has answered
	streak   int    // keys that have failed since the last answer
	probes   int    // tasks started since the target went down
	probeDue time.Time

	progressed bool // Release was called
}

type lane struct {
	key     string
	changes []metadata.Change
	jobs    []Job
	tried   bool

	failures, isolated int
	failedAt           uint64 // Queue.answers at the last failure
	due                time.Time
}

func newQueue(sub *metadata.Subscriber, parallel int) *Queue {
	return &Queue{parallel: parallel, coalesce: sub.Kind == metadata.SubscriberReplication,
		lanes: map[string]*lane{}, read: sub.Cursor, skipped: sub.Cursor, answers: 1}
}

// Parallel returns how many tasks may run at once.
func (q *Queue) Parallel() int { return q.parallel }

// Cursor returns the position up to which no change is pending.
func (q *Queue) Cursor() uint64 {
	cursor := q.read
	for _, l := range q.lanes {
		if len(l.changes) > 0 {
			cursor = min(cursor, l.changes[0].Position-1)
		}
	}
	return cursor
}

// Add adds a job to the next task of a key. The consumer must bound its unfinished jobs.
func (q *Queue) Add(key string, job Job) {
	l := q.lane(key)
	l.jobs = append(l.jobs, job)
}

// Release lets the cursor pass all changes of a key whose task is running, and returns them. The
// consumer's next checkpoint must record that they are owed. The task counts as making progress.
func (q *Queue) Release(key string) []metadata.Change {
	l := q.lanes[key]
	released := l.changes
	q.progressed = true
	l.changes, q.changes = nil, q.changes-len(released)
	return released
}

func (q *Queue) lane(key string) *lane {
	l := q.lanes[key]
	if l == nil {
		l = &lane{key: key}
		q.lanes[key], q.ready = l, append(q.ready, l)
	}
	return l
}

func (q *Queue) push(c *metadata.Change) {
	l := q.lane(c.Key)
	l.changes = append(l.changes, *c)
	q.changes++
}

// drop removes a lane's changes up to a position.
func (q *Queue) drop(l *lane, position uint64) {
	for len(l.changes) > 0 && l.changes[0].Position <= position {
		l.changes = l.changes[1:]
		q.changes--
	}
}

// removeIfEmpty removes a lane that is not running, unless it has work.
func (q *Queue) removeIfEmpty(l *lane) bool {
	if len(l.changes)+len(l.jobs) > 0 {
		return false
	}
	delete(q.lanes, l.key)
	return true
}

// skipTo follows the stored cursor, if a gap has moved it past pending changes.
func (q *Queue) skipTo(cursor uint64) {
	if cursor <= q.Cursor() {
		return
	}
	q.read, q.skipped = max(q.read, cursor), cursor
	for _, l := range q.lanes {
		q.drop(l, cursor)
	}
	q.ready, q.failed = slices.DeleteFunc(q.ready, q.removeIfEmpty), slices.DeleteFunc(q.failed, q.removeIfEmpty)
}

func (q *Queue) down() bool { return q.streak >= downAfter }

// next starts a task. If none may start, it returns nil, and the time at which one may, if known.
// admit takes a slot for the task, if there is one.
func (q *Queue) next(now time.Time, admit func(probe bool) bool) (*Task, time.Time) {
	retryDue := len(q.failed) > 0 && !now.Before(q.failed[0].due)
	var l *lane
	switch {
	case q.running >= q.parallel:
		return nil, time.Time{}
	case q.down() && now.Before(q.probeDue):
		return nil, q.probeDue
	// While the target is down, a new key is the better probe: the failed ones may be to blame.
	case retryDue && (!q.down() || len(q.ready) == 0) && admit(true):
		l, q.failed = q.failed[0], q.failed[1:]
	case len(q.ready) > 0 && admit(q.down()):
		l, q.ready = q.ready[0], q.ready[1:]
	case len(q.failed) > 0 && !retryDue:
		return nil, q.failed[0].due
	default:
		return nil, time.Time{}
	}
	if q.down() {
		q.probes++
		q.probeDue = now.Add(backoff(q.probes))
	}
	t := &Task{Key: l.key, Changes: l.changes, Jobs: l.jobs, Tried: l.tried, Failures: l.failures, Isolated: l.isolated}
	if !q.coalesce {
		t.Changes = t.Changes[:min(1, len(t.Changes))]
	}
	l.tried = true
	q.running++
	return t, time.Time{}
}

// finish ends a task.
func (q *Queue) finish(t *Task, o Outcome, now time.Time) {
	l := q.lanes[t.Key]
	q.running--
	switch {
	case o.Answered:
		l.isolated++
		fallthrough
	case !o.Unavailable:
		q.answers++
		q.streak = 0
		q.probes = 0
		q.probeDue = time.Time{}
	case l.failedAt != q.answers:
		q.streak++
		l.isolated++
		l.failedAt = q.answers
	}
	if o.Done {
		if n := len(t.Changes); n > 0 {
			q.drop(l, t.Changes[n-1].Position)
		}
		l.jobs = l.jobs[len(t.Jobs):]
		l.failures = 0
		l.isolated = 0
	}
	switch {
	case q.removeIfEmpty(l):
	case o.Done:
		q.ready = append(q.ready, l)
	default:
		l.failures++
		l.due = now.Add(backoff(l.failures))
		at, _ := slices.BinarySearchFunc(q.failed, l.due, func(l *lane, due time.Time) int { return l.due.Compare(due) })
		q.failed = slices.Insert(q.failed, at, l)
	}
}
