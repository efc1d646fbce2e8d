package metadata

import (
	"cmp"
	"math"
	"slices"

	"objstore/metadata/host"
)

// QueryUntrimmed returns, in Spans, up to Max spans that hold outcomes of write IDs, of the buckets
// after the ID in After. It is group-wide, and needs format level 4.
const QueryUntrimmed QueryOp = 25

// These limits are part of the format, because they decide which rows apply writes.
const (
	writePeriodSeconds = 5 * 60
	maxPeriodWrites    = 1 << 24 // about 56,000 writes a second
	maxWritePeriods    = 16      // a steady clock needs 4
	maxTrimmedRanges   = 16
)

// writeWindow is a span's y/ row. It says which deadlines have w/ rows, and which have lost them.
//
// Rows are trimmed by the leader's clock, which may later step back. A deadline would then be valid
// again while its row is gone. One mark at the latest trimmed deadline prevents that, but a clock
// that was a year ahead for an hour would leave a mark that refuses every ID for a year. So the
// window keeps ranges, and deadlines that the clock has skipped stay usable.
//
// Invariant: every recorded write has its w/ row, or a deadline within a trimmed range.
type writeWindow struct {
	periods []writePeriod   // ascending
	trimmed []deadlineRange // ascending and disjoint
}

// deadlineRange is in Unix seconds, and includes both ends.
type deadlineRange struct{ first, last int64 }

// writePeriod describes the w/ rows whose deadlines have one period number. They are removed
// together, by one range deletion.
type writePeriod struct {
	deadlineRange
	rows int64
}

func periodNumber(seconds int64) int64 { return seconds / writePeriodSeconds }

func (w *writeWindow) wasTrimmed(deadline int64) bool {
	return slices.ContainsFunc(w.trimmed, func(r deadlineRange) bool { return r.first <= deadline && deadline <= r.last })
}

// add counts a new row, unless its period is full.
func (w *writeWindow) add(deadline int64) bool {
	i, found := slices.BinarySearchFunc(w.periods, periodNumber(deadline), func(p writePeriod, number int64) int {
		return cmp.Compare(periodNumber(p.first), number)
	})
	if !found {
		w.periods = slices.Insert(w.periods, i, writePeriod{deadlineRange: deadlineRange{deadline, deadline}})
	}
	p := &w.periods[i]
	if p.rows >= maxPeriodWrites {
		return false
	}
	p.first = min(p.first, deadline)
	p.last = max(p.last, deadline)
	p.rows++
	return true
}

// markTrimmed adds a range. Joining ranges only refuses more, so it is always safe. Close ones in the
// past are joined. Above the limit, the narrowest gap in the older half is closed, because a wide or
// recent one may be a step that the clock will take back.
func (w *writeWindow) markTrimmed(added deadlineRange, now int64) {
	w.trimmed = append(w.trimmed, added)
	slices.SortFunc(w.trimmed, func(a, b deadlineRange) int { return cmp.Compare(a.first, b.first) })
	joined := w.trimmed[:1]
	for _, r := range w.trimmed[1:] {
		prev := &joined[len(joined)-1]
		if r.first <= prev.last || (r.first <= now && r.first-prev.last <= MaxWriteLifetimeSeconds) {
			prev.last = max(prev.last, r.last)
		} else {
			joined = append(joined, r)
		}
	}
	if len(joined) > maxTrimmedRanges {
		at, narrowest := 0, int64(math.MaxInt64)
		for i := range maxTrimmedRanges / 2 {
			from, to := joined[i].last, joined[i+1].first
			if inUse := from < now && now < to; !inUse && to-from < narrowest {
				at, narrowest = i, to-from
			}
		}
		joined[at+1].first = joined[at].first
		joined = slices.Delete(joined, at, at+1)
	}
	w.trimmed = joined
}

// trimAndStore removes the rows of the periods that have ended, and writes the y/ row. A clock that
// keeps stepping back leaves periods in the future. Above the limit, the furthest is removed too.
func (t *txn) trimAndStore(w *writeWindow) error {
	live, now := w.periods[:0], t.c.Now/1000
	for _, p := range w.periods {
		if periodNumber(p.first) >= periodNumber(now) && len(live) < maxWritePeriods {
			live = append(live, p)
			continue
		}
		w.markTrimmed(p.deadlineRange, now)
		if err := t.rw.DeleteRange(t.k.writesFrom(nil, p.first), t.k.writesFrom(nil, p.last+1)); err != nil {
			return err
		}
	}
	w.periods = live
	t.buf = w.append(t.buf[:0])
	return t.rw.Set(t.k.start(tagWriteWindow), t.buf)
}

// trimWrites applies OpTrimWrites.
func (t *txn) trimWrites() error {
	w, err := t.writeWindow()
	if err != nil || len(w.periods) == 0 {
		return err
	}
	return t.trimAndStore(&w)
}

func askUntrimmed(r host.Reader, q *Query, a *Answer) error {
	x := reader{r: r}
	return askOpenSpans(r, q, a, func(sp *spanState) (bool, error) {
		x.enter(sp)
		w, err := x.writeWindow()
		return len(w.periods) > 0, err
	})
}

func (x *reader) writeWindow() (writeWindow, error) {
	row, found, err := x.r.Get(x.k.start(tagWriteWindow))
	if !found || err != nil {
		return writeWindow{}, err
	}
	return decodeWriteWindow(row)
}

func (w *writeWindow) append(b []byte) []byte {
	b = appendList(append(b, rowVersion), w.periods, func(b []byte, p *writePeriod) []byte {
		return appendInt(appendDeadlines(b, &p.deadlineRange), p.rows)
	})
	return appendList(b, w.trimmed, appendDeadlines)
}

func decodeWriteWindow(b []byte) (w writeWindow, err error) {
	d := rowDec(b)
	w.periods = list(d, 3, func(d *dec) writePeriod { return writePeriod{readDeadlines(d), d.int()} })
	w.trimmed = list(d, 2, readDeadlines)
	return w, d.end()
}

func appendDeadlines(b []byte, r *deadlineRange) []byte {
	return appendInt(appendInt(b, r.first), r.last)
}
func readDeadlines(d *dec) deadlineRange { return deadlineRange{d.int(), d.int()} }
