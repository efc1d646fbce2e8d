package host

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sort"
)

// maxRangeRows is how many rows a rehearsal reads in one scan, and how far writes may grow a held range.
const maxRangeRows = 128

// heldRows are the answers that were read ahead for one batch, by store key. See prefetcher.
//
// The invariant: a held answer equals what the batch would return. The answers are read from the
// committed rows while the batch is empty, and every write to the batch updates or forgets those
// that it affects. They are never used for another batch. The zero value holds nothing.
type heldRows struct {
	points map[string]*heldValue
	ranges []heldRange // sorted and disjoint
}

// heldValue is the answer to a lookup. A write changes value in place, so Get returns a copy.
type heldValue struct {
	value  []byte
	exists bool
}

// heldRange has all rows of [lower, upper), in order.
type heldRange struct {
	lower, upper []byte
	rows         []heldRow
}

type heldRow struct{ key, value []byte }

// find returns the position of the first row that is not before key, and whether it has that key.
func (r *heldRange) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(r.rows, key, func(row heldRow, key []byte) int { return bytes.Compare(row.key, key) })
}

// mergeAnswers joins the answers of rehearsals, which have all read the same rows.
func mergeAnswers(all []answers) heldRows {
	points := 0
	var ranges []heldRange
	for _, a := range all {
		points += len(a.points)
		ranges = append(ranges, a.ranges...)
	}
	h := heldRows{points: make(map[string]*heldValue, points)}
	for _, a := range all {
		maps.Copy(h.points, a.points)
	}
	slices.SortFunc(ranges, func(a, b heldRange) int { return bytes.Compare(a.lower, b.lower) })
	for _, next := range ranges {
		last := h.rangeOf(next.lower)
		if last == nil {
			h.ranges = append(h.ranges, next)
		} else if bytes.Compare(next.upper, last.upper) > 0 {
			from, _ := next.find(last.upper)
			last.rows = append(last.rows, next.rows[from:]...)
			last.upper = next.upper
		}
	}
	return h
}

// rangeOf returns the range that contains key, or nil.
func (h *heldRows) rangeOf(key []byte) *heldRange {
	i := sort.Search(len(h.ranges), func(i int) bool { return bytes.Compare(h.ranges[i].upper, key) > 0 })
	if i == len(h.ranges) || bytes.Compare(h.ranges[i].lower, key) > 0 {
		return nil
	}
	return &h.ranges[i]
}

// set records that the batch has written a row.
func (h *heldRows) set(key, value []byte) {
	if point := h.points[string(key)]; point != nil {
		point.value = append(point.value[:0], value...)
		point.exists = true
	}
	r := h.rangeOf(key)
	if r == nil {
		return
	}
	switch i, found := r.find(key); {
	case found:
		r.rows[i].value = slices.Clone(value)
	case len(r.rows) < maxRangeRows:
		r.rows = slices.Insert(r.rows, i, heldRow{slices.Clone(key), slices.Clone(value)})
	default:
		r.rows = r.rows[:i]
		r.upper = slices.Clone(key)
	}
}

// delete records that the batch has deleted a row.
func (h *heldRows) delete(key []byte) {
	if point := h.points[string(key)]; point != nil {
		*point = heldValue{}
	}
	if r := h.rangeOf(key); r != nil {
		if i, found := r.find(key); found {
			r.rows = slices.Delete(r.rows, i, i+1)
		}
	}
}

// heldIterator is a scan that begins in a held range. It reads the batch only after the end of
// that range, or after a seek.
type heldIterator struct {
	w            *writer
	lower, upper []byte    // of the scan, with the prefix
	heldUpper    []byte    // where the held range ends
	rows         []heldRow // not yet visited
	row          heldRow
	rest         *iterator // reads the batch; nil while the held rows suffice
	err          error
}

// heldScan returns an iterator over a range of store keys, or nil if no held range contains lower.
func (w *writer) heldScan(lower, upper []byte) *heldIterator {
	r := w.held.rangeOf(lower)
	if r == nil {
		return nil
	}
	from, _ := r.find(lower)
	to, _ := r.find(upper)
	return &heldIterator{w: w, lower: lower, upper: upper, heldUpper: r.upper, rows: r.rows[from:max(from, to)]}
}

// readBatch replaces the held rows by a scan of the batch that begins at lower.
func (i *heldIterator) readBatch(lower []byte) bool {
	if i.err = i.Close(); i.err == nil {
		i.rest, i.err = i.w.scan(lower, i.upper)
	}
	i.rows = nil
	return i.err == nil
}

func (i *heldIterator) Next() bool {
	switch {
	case i.rest != nil:
		return i.rest.Next()
	case len(i.rows) > 0:
		i.row = i.rows[0]
		i.rows = i.rows[1:]
		return true
	case bytes.Compare(i.heldUpper, i.upper) >= 0:
		return false
	}
	return i.readBatch(i.heldUpper) && i.rest.Next()
}

func (i *heldIterator) SeekGE(key []byte) bool {
	if i.rest != nil && i.heldUpper == nil {
		return i.rest.SeekGE(key)
	}
	i.heldUpper = nil // from now on, rest covers the whole scan
	return i.readBatch(i.lower) && i.rest.SeekGE(key)
}

func (i *heldIterator) Key() []byte {
	if i.rest != nil {
		return i.rest.Key()
	}
	return i.row.key[prefixLen:]
}

func (i *heldIterator) Value() []byte {
	if i.rest != nil {
		return i.rest.Value()
	}
	return i.row.value
}

func (i *heldIterator) Close() error {
	if i.rest != nil {
		i.err = errors.Join(i.err, i.rest.Close())
		i.rest = nil
	}
	return i.err
}
