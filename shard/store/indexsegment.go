package store

import (
	"cmp"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"
)

// hole is space of a segment that no row needs any more.
type hole struct {
	segment, offset, length uint64
}

// addSegment remembers a segment's generation.
func (x *index) addSegment(number uint64, generation [16]byte) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.mu.segments[number]
	if s == nil {
		s = &segmentRow{}
		x.mu.segments[number] = s
	}
	s.Generation = generation
	return x.db.Set(segmentKey(number), s.encode(), pebble.NoSync)
}

// live returns a segment's live records.
func (x *index) live(number uint64) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if s := x.mu.segments[number]; s != nil {
		return s.Records
	}
	return 0
}

func (x *index) segment(number uint64) (segmentRow, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if s := x.mu.segments[number]; s != nil {
		return *s, true
	}
	return segmentRow{}, false
}

// lastSegment returns the highest number that was ever seen, emptySegments those without a live record.
func (x *index) lastSegment() (last uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for n := range x.mu.segments {
		last = max(last, n)
	}
	return last
}

func (x *index) emptySegments() (numbers []uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for n, s := range x.mu.segments {
		if s.Records == 0 {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func (x *index) dropSegment(number uint64) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.mu.segments, number)
	return x.db.Delete(segmentKey(number), pebble.NoSync)
}

// dropHoles forgets holes that have been punched, durably.
func (x *index) dropHoles(holes []hole) error {
	b := x.db.NewBatch()
	defer func() { _ = b.Close() }()
	for _, h := range holes {
		if err := b.Delete(holeKey(h.segment, h.offset), nil); err != nil {
			return err
		}
	}
	return b.Commit(pebble.NoSync)
}

// holes returns up to n holes that are still to be punched.
func (x *index) holes(n int) (holes []hole, err error) {
	err = x.scan([]byte{'p'}, []byte{'q'}, func(k, v []byte) (bool, error) {
		if err := cmp.Or(checkRowLength("hole key", k, 17), checkRowLength("hole row", v, 8)); err != nil {
			return false, err
		}
		holes = append(holes, hole{binary.BigEndian.Uint64(k[1:]), binary.BigEndian.Uint64(k[9:]), le.Uint64(v)})
		return len(holes) < n, nil
	})
	return holes, err
}
