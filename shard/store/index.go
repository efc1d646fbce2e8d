package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"objstore/internal/oerr"
)

// index is the drive's Pebble. It has no write-ahead log: its memtables are flushed at checkpoints, and what is lost
// with them is found again by scanning the segment log from the watermark, which every batch that came from the log
// carries. Batches become durable in order, so the flushed state is always the state at one moment.
type index struct {
	dir  string
	db   *pebble.DB
	lock *pebble.Lock
	fs   *indexFS
	mu   struct {
		sync.Mutex
		segments map[uint64]*segmentRow
		counts   counts
	}
	broken   atomic.Pointer[error] // the Pebble gave up: nothing can be trusted to be stored
	gaveUp   chan struct{}         // closed then
	noRoom   chan error            // holds one: there was no room or no descriptor for a table
	onBroken func(error)
	inUse    atomic.Bool // openIndex has succeeded: onBroken is called from here on

	unflushable atomic.Pointer[error] // the lack of space for which the last flush failed
}

type counts struct{ shards, bytes int64 }

// change sets (new) or removes (new nil) one shard's row. old is the row it has, nil for none: whoever makes a change
// holds the claim on the shard, so old is not guessed.
type change struct {
	key      rowKey
	old, new *row
}

// raw returns a copy of a row; nil when there is none.
func (x *index) raw(key string) ([]byte, error) {
	v, closer, err := x.db.Get([]byte(key))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, x.readError(err)
	}
	b := append([]byte{}, v...)
	return b, closer.Close()
}

func (x *index) readError(err error) error {
	if pebble.IsCorruptionError(err) {
		x.breakIt(err)
	}
	return oerr.E("store.index", oerr.Unavailable, err)
}

// decodeError classifies a row that could not be decoded.
func (x *index) decodeError(err error) error {
	if isNewer(err) {
		return err
	}
	return x.readError(fmt.Errorf("%w: %w", pebble.ErrCorruption, err))
}

// get returns a shard's row.
func (x *index) get(key rowKey) (row, bool, error) {
	var k [1 + keySize]byte
	k[0] = 'b'
	copy(k[1:], key[:])
	v, closer, err := x.db.Get(k[:])
	if errors.Is(err, pebble.ErrNotFound) {
		return row{}, false, nil
	}
	if err != nil {
		return row{}, false, x.readError(err)
	}
	r, err := decodeRow(v)
	closer.Close()
	if err != nil {
		return row{}, false, x.decodeError(err)
	}
	return r, true, nil
}

// apply makes changes visible in one batch and returns the space that they freed. mark, if not nil, is the log position
// that the batch reflects.
func (x *index) apply(changes []change, mark *position) ([]hole, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if broken := x.broken.Load(); broken != nil {
		return nil, *broken
	}
	b := x.db.NewBatch()
	defer b.Close()
	var holes []hole
	var buf []byte
	touched := map[uint64]*segmentRow{}
	for i := range changes {
		c := &changes[i]
		if c.old != nil {
			x.countLocked(c.old, -1, touched)
			if c.old.Kind == rowRecord && (c.new == nil || c.new.Kind != rowRecord || c.new.Segment != c.old.Segment || c.new.Offset != c.old.Offset) {
				h := hole{c.old.Segment, c.old.Offset, uint64(c.old.size())}
				holes = append(holes, h)
				b.Set(holeKey(h.segment, h.offset), le.AppendUint64(nil, h.length), nil)
			}
		}
		if c.new == nil {
			b.Delete(shardKey(c.key), nil)
			continue
		}
		x.countLocked(c.new, 1, touched)
		buf = c.new.appendTo(buf[:0])
		b.Set(shardKey(c.key), buf, nil)
	}
	for n, s := range touched {
		b.Set(segmentKey(n), s.encode(), nil)
	}
	b.Set([]byte(keyCounts), pair(uint64(x.mu.counts.shards), uint64(x.mu.counts.bytes)), nil)
	if mark != nil {
		b.Set([]byte(keyWatermark), pair(mark.Segment, mark.Offset), nil)
	}
	return holes, b.Commit(pebble.NoSync)
}

func (x *index) countLocked(r *row, sign int64, touched map[uint64]*segmentRow) {
	x.mu.counts.shards += sign
	x.mu.counts.bytes += sign * r.size()
	if r.Kind != rowRecord {
		return
	}
	s := x.mu.segments[r.Segment]
	if s == nil {
		s = &segmentRow{}
		x.mu.segments[r.Segment] = s
	}
	s.Records += sign
	s.Bytes += sign * r.size()
	touched[r.Segment] = s
}

func (x *index) totals() counts {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.mu.counts
}

func (x *index) watermark() (position, bool, error) {
	b, err := x.raw(keyWatermark)
	if err != nil || b == nil {
		return position{}, false, err
	}
	seg, off, err := unpair(b)
	return position{seg, off}, true, err
}

// scan calls f for rows from lower up to upper until it returns false.
func (x *index) scan(lower, upper []byte, f func(k, v []byte) (bool, error)) error {
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return x.readError(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err != nil {
			return x.readError(err)
		}
		more, err := f(it.Key(), v)
		if err != nil {
			return x.decodeError(err)
		}
		if !more {
			break
		}
	}
	if err := it.Error(); err != nil {
		return x.readError(err)
	}
	return nil
}

// shards calls f for each shard's row after the given key (from the first one when after is nil), in order.
func (x *index) shards(after *rowKey, f func(rowKey, row) bool) error {
	lower := []byte{'b'}
	if after != nil {
		lower = append(shardKey(*after), 0)
	}
	return x.scan(lower, []byte{'c'}, func(k, v []byte) (bool, error) {
		if len(k) != 1+keySize {
			return false, corrupt("index row: read a key of %d bytes, expected %d", len(k), 1+keySize)
		}
		r, err := decodeRow(v)
		if err != nil {
			return false, err
		}
		return f(rowKey(k[1:]), r), nil
	})
}

// flush makes everything applied so far durable. Pebble tries a failed flush again and again; this returns at the first
// failure, also when that is for want of room.
func (x *index) flush() error {
	if err := x.unflushable.Load(); err != nil { // each call would queue another memtable, until writes block
		return fmt.Errorf("index: %w", *err)
	}
	select {
	case <-x.noRoom: // of an earlier one
	default:
	}
	done, err := x.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-x.gaveUp:
		return *x.broken.Load()
	case err := <-x.noRoom:
		return fmt.Errorf("index: %w", err)
	}
}

// flushEnded notes whether flushes fail for lack of space.
func (x *index) flushEnded(info pebble.FlushInfo) {
	if isNoSpace(info.Err) {
		x.unflushable.Store(&info.Err)
	} else {
		x.unflushable.Store(nil)
	}
}

// admit returns DriveFull if Pebble would soon block a write, because its memtables cannot be flushed. A blocked write
// looks like a drive that hangs, which would be fenced.
func (x *index) admit() error {
	if err := x.unflushable.Load(); err != nil && x.db.Metrics().MemTable.Size >= 3*indexTableBytes {
		return oerr.E("store.index", oerr.DriveFull, *err)
	}
	return nil
}

// setClean marks, durably, that nothing has to be scanned at the next open; clearClean takes that back.
func (x *index) setClean() error {
	if err := x.db.Set([]byte(keyClean), nil, pebble.NoSync); err != nil {
		return err
	}
	return x.flush()
}

func (x *index) clearClean() (was bool, err error) {
	b, err := x.raw(keyClean)
	if err != nil || b == nil {
		return false, err
	}
	if err := x.db.Delete([]byte(keyClean), pebble.NoSync); err != nil {
		return false, err
	}
	return true, x.flush()
}

func (x *index) close() error {
	err := x.db.Close()
	if lerr := x.lock.Close(); err == nil {
		err = lerr
	}
	x.fs.closeRest()
	return err
}
