package delivery

import (
	"slices"
	"time"

	"objstore/internal/base/retry"
	"objstore/metadata"
)

// downAfter is how many different keys must fail in a row before the target counts as down.
const downAfter = 3

// blamePause is how often a failure counts as isolated if all other changes wait for that key, so that
// none of them can show that the target works.
const blamePause = time.Minute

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
	coalesce bool // a task takes all changes of its key whose turn has come; see order.go

	// Each lane is running, parked, or in one of the two lists.
	lanes   map[string]*lane
	ready   []*lane // in order of arrival
	failed  []*lane // by lane.due
	running int

	changes int    // in all lanes
	read    uint64 // the last position that was read
	skipped uint64 // the last position that was passed without this queue

	order      []*turn // by position
	held       int     // turns
	debts      map[string]debt
	burst      time.Duration
	burstUntil time.Time

	answers  uint64 // 1 + the attempts that the target has answered
	streak   int    // keys that have failed since the last answer
	probes   int    // tasks started since the target went down
	probeDue time.Time

	progressed bool // Release was called
}

type lane struct {
	key     string
	changes []metadata.Change
	turns   []*turn // one for each change
	free    int     // changes before the first that is held
	parked  bool    // it has no work but held changes
	jobs    []Job
	tried   bool

	failures, isolated int
	failedAt           uint64 // Queue.answers at the last failure
	blamed, due        time.Time
}

func newQueue(sub *metadata.Subscriber, parallel int) *Queue {
	return &Queue{parallel: parallel, coalesce: sub.Kind == metadata.SubscriberReplication,
		lanes: map[string]*lane{}, debts: map[string]debt{}, read: sub.Cursor, skipped: sub.Cursor, answers: 1}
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
	q.unpark(l)
}

// Release lets the cursor pass the changes of a key whose task is running, up to the first that is held
// or must stay, and returns them. The consumer's next checkpoint must record that they are owed. Later
// changes wait for them until Settle. The task counts as making progress.
func (q *Queue) Release(key string, stays func(metadata.Change) bool) []metadata.Change {
	l := q.lanes[key]
	q.progressed = true
	released := l.changes[:l.free]
	if i := slices.IndexFunc(released, stays); i >= 0 {
		released = released[:i]
	}
	if n := len(released); n > 0 {
		q.Owe(key, released[0].Position, time.Time{})
		q.drop(l, released[n-1].Position)
	}
	return released
}

func (q *Queue) lane(key string) *lane {
	l := q.lanes[key]
	if l == nil {
		l = &lane{key: key, parked: true}
		q.lanes[key] = l
	}
	return l
}

func (q *Queue) unpark(l *lane) {
	if l.parked {
		l.parked = false
		q.ready = append(q.ready, l)
	}
}

func (q *Queue) push(c *metadata.Change) {
	first := q.lanes[c.Key] == nil
	l := q.lane(c.Key)
	t := newTurn(l, c, first)
	if q.coalesce {
		t.held = t.effect != creates
		q.order = append(q.order, t)
	}
	l.changes, l.turns = append(l.changes, *c), append(l.turns, t)
	q.changes++
	if t.held {
		q.held++
	} else {
		l.free++
		q.unpark(l)
	}
}

// drop removes a lane's changes up to a position.
func (q *Queue) drop(l *lane, position uint64) {
	for len(l.changes) > 0 && l.changes[0].Position <= position {
		l.turns[0].done = true
		if l.turns[0].held {
			q.held--
		} else {
			l.free--
		}
		l.changes, l.turns = l.changes[1:], l.turns[1:]
		q.changes--
	}
}

// rest parks or removes a lane that is not running, unless it has work that may start.
func (q *Queue) rest(l *lane) bool {
	l.parked = l.free+len(l.jobs) == 0
	if l.parked && len(l.changes) == 0 {
		delete(q.lanes, l.key)
	}
	return l.parked
}

// skipTo follows the stored cursor, if a gap has moved it past pending changes.
func (q *Queue) skipTo(cursor uint64) {
	if cursor <= q.Cursor() {
		return
	}
	q.read, q.skipped = max(q.read, cursor), cursor
	for _, l := range q.lanes {
		q.drop(l, cursor)
		if l.parked {
			q.rest(l)
		}
	}
	q.ready, q.failed = slices.DeleteFunc(q.ready, q.rest), slices.DeleteFunc(q.failed, q.rest)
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
	t := q.newTask(l, now)
	l.tried = true
	q.running++
	return t, time.Time{}
}

func (q *Queue) newTask(l *lane, now time.Time) *Task {
	t := &Task{Key: l.key, Changes: l.changes[:l.free], Jobs: l.jobs, Through: q.read, Partial: l.free < len(l.changes),
		Tried: l.tried, Failures: l.failures, Isolated: l.isolated}
	if t.Partial {
		t.Through = l.changes[l.free].Position - 1
	}
	if !q.coalesce {
		t.Changes = t.Changes[:min(1, len(t.Changes))]
	} else if l.free > 0 {
		t.Behind = q.behind(l.turns[0], now)
		if l.turns[0].effect == overwrites {
			t.overwriteBegan = now
		}
	}
	return t
}

// postpone returns a task that has turned out to be an overwrite.
func (q *Queue) postpone(t *Task) {
	l := q.lanes[t.Key]
	q.running--
	l.tried = t.Tried
	if len(l.turns) > 0 && l.turns[0].effect == creates { // or a gap has dropped it
		l.turns[0].effect = overwrites
		q.hold(l, 0)
	}
	if !q.rest(l) {
		q.ready = append(q.ready, l)
	}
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
		l.failedAt, l.blamed = q.answers, now
	case o.Reached && q.held > 0 && !q.down() && now.Sub(l.blamed) >= blamePause:
		l.isolated++
		l.blamed = now
	}
	if o.Err == nil && o.Delivered > 0 && !t.overwriteBegan.IsZero() {
		q.widenBurst(now.Sub(t.overwriteBegan)/time.Duration(o.Delivered), now)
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
	case q.rest(l):
	case o.Done && l.free > 0 && q.coalesce && l.turns[0].effect != edits: // as in admit
		q.ready = slices.Insert(q.ready, 0, l)
	case o.Done:
		q.ready = append(q.ready, l)
	default:
		l.failures++
		l.due = now.Add(backoff(l.failures))
		at, _ := slices.BinarySearchFunc(q.failed, l.due, func(l *lane, due time.Time) int { return l.due.Compare(due) })
		q.failed = slices.Insert(q.failed, at, l)
	}
}
