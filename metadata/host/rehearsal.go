package host

import (
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// heldOverhead is what an answer costs beside its key and value, for accounting.
const heldOverhead = 64

var errRehearsalLimit = errors.New("the rehearsal has reached its limit")

// answers is what one worker has read from the committed rows.
type answers struct {
	points map[string]*heldValue
	ranges []heldRange // in any order; they may overlap
	counts readCounts
}

// rehearsal is the ReadWriter of one worker. It reads the committed rows, and discards writes.
//
// It keeps only what Pebble has answered without an error. It also leaves out the reads that begin
// at a gap: the applier makes those itself, so that it still finds and extends its gaps.
type rehearsal struct {
	answers
	r         *replica
	w         *writer // reads the rows of r; it has no batch
	scans     []*rehearsalIterator
	bytesLeft int // every read counts, so this also ends a rehearsal that waits for its own writes
}

// rehearse runs jobs until they or maxBytes run out. After a panic it returns no answers.
func rehearse(db *pebble.DB, jobs iter.Seq[rehearsalJob], maxBytes int) answers {
	defer func() { _ = recover() }() // if the cause is real, apply meets it too
	x := &rehearsal{points: make(map[string]*heldValue), bytesLeft: maxBytes}
	defer x.leaveGroup()
	for job := range jobs {
		if job.r != x.r {
			x.leaveGroup()
			x.enterGroup(db, job.r)
		}
		job.run(x)
		x.endJob()
		if x.bytesLeft <= 0 {
			break
		}
	}
	x.leaveGroup()
	return x.answers
}

func (x *rehearsal) enterGroup(db *pebble.DB, r *replica) {
	x.r = r
	x.w = &writer{reader: newReader(db, r.group), held: &heldRows{points: x.points}}
	if known := r.shared.gaps.Load(); known != nil {
		x.w.gaps = *known
	}
}

// endJob closes the scans that a job has left open.
func (x *rehearsal) endJob() {
	for _, scan := range x.scans {
		_ = scan.Close() // a scan that failed is not kept
	}
	x.scans = x.scans[:0]
	x.w.values = x.w.values[:0]
}

func (x *rehearsal) leaveGroup() {
	if x.w == nil {
		return
	}
	x.endJob()
	_ = x.w.release() // Get has returned the error of each lookup
	x.counts.add(x.w.counts)
	x.w = nil
}

// Get implements Reader.
func (x *rehearsal) Get(key []byte) ([]byte, bool, error) {
	if x.bytesLeft <= 0 {
		return nil, false, errRehearsalLimit
	}
	reads := x.w.counts.reads
	value, exists, err := x.w.Get(key)
	x.bytesLeft -= len(key) + len(value) + heldOverhead
	if err != nil {
		return nil, false, err
	}
	_, atGap := x.w.gaps.touching(x.w.key)
	if x.w.counts.reads > reads && x.bytesLeft >= 0 && (exists || !atGap) {
		x.points[string(x.w.key)] = &heldValue{value: slices.Clone(value), exists: exists}
	}
	return value, exists, nil
}

// Iter implements Reader.
func (x *rehearsal) Iter(lower, upper []byte) (Iterator, error) {
	lower, upper = x.w.bounds(lower, upper)
	x.bytesLeft -= len(lower) + len(upper) + heldOverhead
	if x.bytesLeft < 0 {
		return nil, errRehearsalLimit
	}
	it, err := x.w.scan(lower, upper)
	if err != nil {
		return nil, err
	}
	scan := &rehearsalIterator{iterator: it, x: x, seen: heldRange{lower: lower}, end: upper}
	_, scan.atGap = x.w.gaps.touching(lower)
	x.scans = append(x.scans, scan)
	return scan, nil
}

func (*rehearsal) Set(_, _ []byte) error         { return nil }
func (*rehearsal) Delete([]byte) error           { return nil }
func (*rehearsal) DeleteRange(_, _ []byte) error { return nil }

// rehearsalIterator records the rows that a scan passes. It ends the scan at a seek or a limit.
type rehearsalIterator struct {
	*iterator
	x       *rehearsal
	seen    heldRange // its upper bound is nil until something is known
	end     []byte    // of the scan, with the prefix
	atGap   bool
	stopped error
	closed  bool
}

func (i *rehearsalIterator) Next() bool {
	if i.stopped != nil {
		return false
	}
	if !i.iterator.Next() {
		i.seen.upper = i.end
		return false
	}
	key, value := i.it.Key(), i.Value()
	i.x.bytesLeft -= len(key) + len(value) + heldOverhead
	if i.x.bytesLeft < 0 || len(i.seen.rows) == maxRangeRows {
		i.stopped = errRehearsalLimit
		return false
	}
	i.seen.upper = slices.Concat(key, []byte{0})
	i.seen.rows = append(i.seen.rows, heldRow{i.seen.upper[:len(key):len(key)], slices.Clone(value)})
	return true
}

func (i *rehearsalIterator) SeekGE([]byte) bool {
	i.stopped = errRehearsalLimit
	return false
}

func (i *rehearsalIterator) Close() error {
	if i.closed {
		return nil
	}
	i.closed = true
	if err := i.iterator.Close(); err != nil {
		return err
	}
	if !i.atGap && string(i.seen.lower) < string(i.seen.upper) {
		i.x.ranges = append(i.x.ranges, i.seen)
	}
	return i.stopped
}
