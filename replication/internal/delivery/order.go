package delivery

import (
	"math"
	"slices"
	"time"

	"objstore/metadata"
)

// Programs publish data in three steps: they write new files, overwrite a manifest, and delete the
// old files. If the small requests overtook the large ones, the second site would have neither the
// old state nor the new one. So replication holds some changes back:
//
//   - A new key never waits.
//   - A delete or an overwrite waits for the new keys and overwrites before it.
//
// Overwrites one at a time would take several round trips each, and never catch up with a client that
// rewrites a folder. Those of one burst therefore go together, unless the earlier is much larger.
//
// Invariant: a change waits only for earlier ones, and jobs never wait, so something can always run.

// Two overwrites belong to one burst if they are close in time, and the earlier has at most
// burstSizeRatio times the size of the later. A burst spans burstCopies times the duration of the slowest
// recent overwrite, so that the copies gain on a steady writer however large its objects are.
const (
	minBurst       = time.Second
	burstCopies    = 4
	burstSizeRatio = 2
	burstMemory    = time.Minute
)

// widenBurst takes the duration of an overwrite that has arrived.
func (q *Queue) widenBurst(took time.Duration, now time.Time) {
	if burstCopies*took >= q.burst || now.After(q.burstUntil) {
		q.burst = burstCopies * took
		q.burstUntil = now.Add(max(q.burst, burstMemory))
	}
}

// effect is what a change does to the object that its key serves.
type effect uint8

const (
	edits   effect = iota // it neither waits nor is waited for
	creates               // until Outcome.Overwrites says otherwise
	overwrites
	deletes
)

// turn is the place of a pending change in the order.
type turn struct {
	lane     *lane
	position uint64
	time     int64
	size     int64
	effect   effect
	held     bool
	done     bool
}

// debt is data that the cursor has passed, and that later changes wait for all the same.
type debt struct {
	position uint64
	until    time.Time // zero while the key has not been refused
}

// newTurn classifies a change. first says that nothing else is pending for its key.
func newTurn(l *lane, c *metadata.Change, first bool) *turn {
	t := &turn{lane: l, position: c.Position, time: c.Time, size: c.Size}
	switch {
	case c.Kind == metadata.ChangeDelete && !c.DeleteMarker: // it may uncover an older version
		t.effect, t.size = overwrites, 0
	case c.Kind != metadata.ChangeDelete && !c.Kind.AddsVersion():
	case c.Kind != metadata.ChangeDelete && c.DeleteMarker:
		t.effect = deletes
	case first:
		t.effect = creates
	default:
		t.effect = overwrites
	}
	return t
}

// earlier sums up the data before a position that has yet to arrive.
type earlier struct {
	key     string // of the first
	several bool   // keys
	creates bool
	oldest  int64 // time of an overwrite
	largest int64
}

func (e *earlier) add(t *turn) {
	if t.effect != creates && t.effect != overwrites {
		return
	}
	if e.key == "" {
		e.key, e.oldest = t.lane.key, t.time
	}
	e.several = e.several || t.lane.key != e.key
	e.creates = e.creates || t.effect == creates
	e.largest = max(e.largest, t.size)
}

func (e *earlier) holds(t *turn, burst time.Duration) bool {
	if e.key == "" || (!e.several && e.key == t.lane.key) { // one task copies a key in order
		return false
	}
	return t.effect == deletes || e.creates || t.time-e.oldest >= burst.Milliseconds() || e.largest > burstSizeRatio*t.size
}

// oldestDebts holds the two lowest positions of debts, because a key does not wait for itself.
type oldestDebts struct {
	key           string
	first, second uint64
}

func (d oldestDebts) hold(t *turn) bool {
	return d.second < t.position || (d.first < t.position && d.key != t.lane.key)
}

// oldestDebts also forgets the refused keys whose time is up, unless they are being tried.
func (q *Queue) oldestDebts(now time.Time) oldestDebts {
	oldest := oldestDebts{first: math.MaxUint64, second: math.MaxUint64}
	for key, d := range q.debts {
		switch l := q.lanes[key]; {
		case !d.until.IsZero() && now.After(d.until) && (l == nil || l.parked || l.failures > 0):
			delete(q.debts, key)
		case d.position < oldest.first:
			oldest = oldestDebts{key, d.position, oldest.first}
		default:
			oldest.second = min(oldest.second, d.position)
		}
	}
	return oldest
}

// Owe makes the changes after a position wait for a key that the cursor does not wait for. They wait
// until Settle is called or, unless it is zero, until a time. The consumer must bound such keys.
func (q *Queue) Owe(key string, position uint64, until time.Time) {
	if d, ok := q.debts[key]; ok {
		position, until = min(position, d.position), Earliest(until, d.until)
	}
	if !until.IsZero() && time.Now().After(until) {
		q.Settle(key)
		return
	}
	q.debts[key] = debt{position, until}
}

// Owes reports whether changes would wait for a key because of Owe.
func (q *Queue) Owes(key string) bool {
	_, ok := q.debts[key]
	return ok
}

// Settle undoes Owe.
func (q *Queue) Settle(key string) { delete(q.debts, key) }

// hold makes a lane's changes wait, starting with number i.
func (q *Queue) hold(l *lane, i int) {
	for _, t := range l.turns[i:l.free] {
		t.held = true
		q.held++
	}
	l.free = i
}

// admit frees the changes whose turn has come. They go before the new keys that wait for a slot, because
// they publish data that has already arrived.
func (q *Queue) admit(now time.Time) {
	if len(q.order) > q.changes+pageSize {
		q.order = slices.DeleteFunc(q.order, func(t *turn) bool { return t.done })
	}
	if q.held == 0 {
		return
	}
	debts := q.oldestDebts(now)
	var before earlier
	var freed []*lane
	for _, t := range q.order {
		if t.done {
			continue
		}
		l := t.lane
		if t.held && l.turns[l.free] == t && (t.effect == edits || (!before.holds(t, max(q.burst, minBurst)) && !debts.hold(t))) {
			t.held = false
			q.held--
			l.free++
			if l.parked {
				l.parked, freed = false, append(freed, l)
			}
		}
		before.add(t)
	}
	q.ready = slices.Insert(q.ready, 0, freed...)
}

// behind reports whether t counts as a new key, and might have to wait if it were an overwrite.
func (q *Queue) behind(t *turn, now time.Time) bool {
	if t.effect != creates {
		return false
	}
	first := slices.IndexFunc(q.order, func(o *turn) bool { return !o.done && (o.effect == creates || o.effect == overwrites) })
	return q.order[first] != t || q.oldestDebts(now).hold(t)
}
