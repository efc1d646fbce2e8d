package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"objstore/internal/ident"
)

// stateStore is the Pebble without a WAL that holds the applied rows of all groups of a drive.
type stateStore struct {
	db        *pebble.DB
	fs        *guardFS
	views     viewCache
	compactor rangeCompactor
	unflushed atomic.Uint64 // bytes committed since the last completed flush began
	installs  sync.Map      // by group; see installCount
	// tableOptions are those of the last level, where the tables of a received snapshot end up.
	tableOptions sstable.WriterOptions
}

// meta reads how far a group is applied. Absent is the zero value: an empty replica.
func (s *stateStore) meta(g ident.Group) (appliedMeta, error) {
	v, c, err := s.db.Get(prefix(g, stateMeta))
	if errors.Is(err, pebble.ErrNotFound) {
		return appliedMeta{}, nil
	}
	if err != nil {
		return appliedMeta{}, fmt.Errorf("state store: %w", err)
	}
	m, err := decodeAppliedMeta(v)
	return m, errors.Join(err, c.Close())
}

// durable reads which of the groups is applied and flushed how far: what survives a crash.
func (s *stateStore) durable(groups []ident.Group) (map[ident.Group]uint64, error) {
	it, err := s.db.NewIter(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	if err != nil {
		return nil, fmt.Errorf("state store: %w", err)
	}
	out := make(map[ident.Group]uint64, len(groups))
	for _, g := range groups {
		key := prefix(g, stateMeta)
		if !it.SeekGE(key) || !bytes.Equal(it.Key(), key) {
			continue
		}
		m, err := decodeAppliedMeta(it.Value())
		if err != nil {
			return nil, errors.Join(err, it.Close())
		}
		out[g] = m.index
	}
	return out, it.Close()
}

// put writes a group's first applied row and flushes it; older rows of the group go.
func (s *stateStore) put(g ident.Group, m *appliedMeta) error {
	b := s.db.NewBatch()
	defer b.Close()
	if err := b.DeleteRange(prefix(g, 0), groupEnd(g), nil); err != nil {
		return err
	}
	if m != nil {
		if err := b.Set(prefix(g, stateMeta), m.encode(), nil); err != nil {
			return err
		}
	}
	if err := s.commit(b); err != nil {
		return fmt.Errorf("state store: commit: %w", err)
	}
	return s.flush()
}

// commit makes a batch visible, also to queries. It is not synced.
func (s *stateStore) commit(b *pebble.Batch) error {
	size := b.Len()
	err := b.Commit(pebble.NoSync)
	s.unflushed.Add(uint64(size))
	return s.fs.check(errors.Join(err, s.views.invalidate()))
}

func (s *stateStore) flush() error {
	if s.fs.err() == nil {
		s.fs.fail(s.db.Flush())
	}
	if err := s.fs.err(); err != nil {
		return fmt.Errorf("state store: flush: %w", err)
	}
	return nil
}

// install replaces everything of the group by the staged tables, atomically and durably.
func (s *stateStore) install(g ident.Group, paths []string) error {
	s.installCount(g).Add(1)
	defer s.installCount(g).Add(1)
	_, err := s.db.IngestAndExcise(context.Background(), paths, nil, nil, pebble.KeyRange{Start: prefix(g, 0)[:4], End: groupEnd(g)})
	if err = s.fs.check(errors.Join(err, s.views.invalidate())); err != nil {
		return fmt.Errorf("state store: install: %w", err)
	}
	return nil
}

// hashCursor returns where the group's last range check began, or nil.
func (s *stateStore) hashCursor(g ident.Group) ([]byte, error) {
	v, c, err := s.db.Get(hashCursorKey(g))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("state store: %w", err)
	}
	from := slices.Clone(v)
	return from, c.Close()
}

// source is what a view or an apply reads from: a snapshot or an indexed batch.
type source interface {
	Get([]byte) ([]byte, io.Closer, error)
	NewIter(*pebble.IterOptions) (*pebble.Iterator, error)
}

// reader implements Reader on a source.
type reader struct {
	src     source
	group   ident.Group
	key     []byte // the group's row prefix; Get appends to it
	closers []io.Closer
	store   *stateStore // set for queries; see CompactIfSparse
	gaps    gaps
}

func newReader(src source, g ident.Group) reader {
	return reader{src: src, group: g, key: putPrefix(make([]byte, 0, 64), g, stateRow)}
}

// Get implements Reader.
func (r *reader) Get(key []byte) ([]byte, bool, error) {
	r.key = append(r.key[:prefixLen], key...)
	if r.gaps.contains(r.key) {
		return nil, false, nil
	}
	v, c, err := r.src.Get(r.key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("state store: %w", err)
	}
	r.closers = append(r.closers, c)
	return v, true, nil
}

// Iter implements Reader.
func (r *reader) Iter(lower, upper []byte) (Iterator, error) {
	it, err := r.iter(r.bounds(lower, upper))
	if err != nil {
		return nil, err
	}
	return it, nil
}

// bounds returns the store keys of a scan's range.
func (r *reader) bounds(lower, upper []byte) (from, to []byte) {
	p := r.key[:prefixLen]
	if upper == nil {
		return slices.Concat(p, lower), groupEnd(r.group)
	}
	return slices.Concat(p, lower), slices.Concat(p, upper)
}

// iter returns an iterator over a range of store keys.
func (r *reader) iter(lower, upper []byte) (*iterator, error) {
	p := r.key[:prefixLen:prefixLen]
	opts := &pebble.IterOptions{}
	opts.LowerBound, opts.UpperBound = r.gaps.trim(lower, upper)
	it, err := r.src.NewIter(opts)
	if err != nil {
		return nil, fmt.Errorf("state store: %w", err)
	}
	return &iterator{it: it, p: p, lower: opts.LowerBound, upper: opts.UpperBound, store: r.store}, nil
}

func (r *reader) release() error {
	var err error
	for i, c := range r.closers {
		err = errors.Join(err, c.Close())
		r.closers[i] = nil
	}
	r.closers = r.closers[:0]
	return err
}

type iterator struct {
	it      *pebble.Iterator
	p       []byte
	started bool
	atFirst bool // it was moved to its first row before the first Next
	seek    []byte
	err     error // of the first move or value that failed

	lower, upper []byte // with the prefix
	store        *stateStore
}

func (i *iterator) Next() bool {
	if i.started {
		return i.moved(i.it.Next())
	}
	i.started = true
	if i.atFirst {
		return i.it.Valid()
	}
	return i.moved(i.it.First())
}

// moved keeps the error of a failed move for Close. Pebble forgets it at the next seek, and the
// caller would take the rows that it skipped for absent.
func (i *iterator) moved(ok bool) bool {
	if !ok && i.err == nil {
		i.err = i.it.Error()
	}
	return ok
}

func (i *iterator) SeekGE(key []byte) bool {
	i.started = true
	i.seek = append(append(i.seek[:0], i.p...), key...)
	return i.moved(i.it.SeekGE(i.seek))
}

func (i *iterator) Key() []byte { return i.it.Key()[prefixLen:] }

// Value returns nil when the value could not be read; Close then says why.
func (i *iterator) Value() []byte {
	v, err := i.it.ValueAndErr()
	if err != nil && i.err == nil {
		i.err = err
	}
	return v
}

func (i *iterator) Close() error { return errors.Join(i.err, i.it.Close()) }

// lazyBatch is a batch that gets its index when it is first read. If all answers are held, nothing
// reads it, and each write is cheaper.
type lazyBatch struct {
	*pebble.Batch
	db *pebble.DB // not needed if Batch has an index
}

func (s *stateStore) newBatch() *lazyBatch { return &lazyBatch{s.db.NewBatch(), s.db} }

// NewIter implements source. It may replace Batch.
func (b *lazyBatch) NewIter(opts *pebble.IterOptions) (*pebble.Iterator, error) {
	if !b.Indexed() {
		plain := b.Batch
		b.Batch = b.db.NewIndexedBatch()
		if err := errors.Join(b.Apply(plain, nil), plain.Close()); err != nil {
			return nil, err
		}
	}
	return b.Batch.NewIter(opts)
}

// errOpenScan stops a replica whose state machine breaks the rule of ReadWriter.
var errOpenScan = errors.New("a command must close its scans before it writes or returns")

// writer implements ReadWriter on a batch.
type writer struct {
	reader
	b      *lazyBatch
	lookup *pebble.Iterator // serves Get; nil until the first call
	stale  bool             // lookup does not see the batch's latest writes yet
	values []byte           // copies of what Get has returned since the last write
	held   *heldRows        // shared by all writers of the batch
	counts readCounts
	scans  int // returned by Iter, and still open
}

// countedScan is an iterator that counts in writer.scans.
type countedScan struct {
	Iterator
	w *writer
}

func (s *countedScan) Close() error {
	s.w.scans--
	return s.Iterator.Close()
}

func newWriter(b *lazyBatch, g ident.Group, held *heldRows) *writer {
	return &writer{reader: newReader(b, g), b: b, held: held}
}

// Get implements Reader. Most lookups of apply are for rows that do not exist. It uses an iterator, because Pebble's
// Get ignores the Bloom filters of the last level and so reads a block for each of them.
func (w *writer) Get(key []byte) (value []byte, ok bool, err error) {
	w.key = append(w.key[:prefixLen], key...)
	if w.gaps.contains(w.key) {
		return nil, false, nil
	}
	if held := w.held.points[string(w.key)]; held != nil {
		return w.lend(held.value), held.exists, nil
	}
	opts := pebble.IterOptions{UseL6Filters: true}
	if w.lookup == nil {
		if w.lookup, err = w.src.NewIter(&opts); err != nil {
			return nil, false, fmt.Errorf("state store: %w", err)
		}
	} else if w.stale {
		w.lookup.SetOptions(&opts)
	}
	w.stale = false
	stepsBefore, timeBefore := costOf(w.lookup)
	if ok = w.lookup.SeekPrefixGE(w.key); ok { // with the default comparer, the prefix is the whole key
		value, err = w.lookup.ValueAndErr()
	} else {
		err = w.lookup.Error()
	}
	if err != nil {
		return nil, false, fmt.Errorf("state store: %w", err)
	}
	steps, inFiles := costOf(w.lookup)
	w.counts.count(inFiles - timeBefore)
	if !ok {
		w.gaps = w.gaps.foundAbsent(w.key, steps-stepsBefore)
		return nil, false, nil
	}
	return w.lend(value), true, nil
}

// lend returns a copy of value that is valid until the next write.
func (w *writer) lend(value []byte) []byte {
	if len(value) == 0 {
		return nil
	}
	start := len(w.values)
	w.values = append(w.values, value...)
	return slices.Clip(w.values[start:])
}

// Iter implements Reader.
func (w *writer) Iter(lower, upper []byte) (Iterator, error) {
	lower, upper = w.bounds(lower, upper)
	if it := w.heldScan(lower, upper); it != nil {
		w.scans++
		return &countedScan{it, w}, nil
	}
	it, err := w.scan(lower, upper)
	if err != nil {
		return nil, err
	}
	w.scans++
	return &countedScan{it, w}, nil
}

// scan reads a range of store keys. It finds the first row at once, so that no write comes before it notes the gap.
func (w *writer) scan(lower, upper []byte) (*iterator, error) {
	i, err := w.iter(lower, upper)
	if err != nil {
		return nil, err
	}
	end := i.upper
	if i.atFirst = true; i.moved(i.it.First()) {
		end = i.it.Key()
	}
	steps, inFiles := costOf(i.it)
	w.counts.count(inFiles)
	if i.err == nil {
		w.gaps = w.gaps.foundEmpty(i.lower, end, steps)
	}
	return i, nil
}

// release closes the iterator of Get.
func (w *writer) release() error {
	if w.lookup == nil {
		return nil
	}
	return w.lookup.Close()
}

// write returns the full key for a write.
func (w *writer) write(key []byte) []byte {
	w.stale, w.values = true, w.values[:0]
	w.key = append(w.key[:prefixLen], key...)
	return w.key
}

// Set implements ReadWriter.
func (w *writer) Set(key, value []byte) error {
	if w.scans > 0 {
		return errOpenScan
	}
	key = w.write(key)
	w.gaps = w.gaps.written(key)
	w.held.set(key, value)
	return w.b.Set(key, value, nil)
}

// Delete implements ReadWriter.
func (w *writer) Delete(key []byte) error {
	if w.scans > 0 {
		return errOpenScan
	}
	key = w.write(key)
	w.gaps = w.gaps.foundAbsent(key, 0)
	w.held.delete(key)
	return w.b.Delete(key, nil)
}

// DeleteRange implements ReadWriter.
func (w *writer) DeleteRange(lower, upper []byte) error {
	if w.scans > 0 {
		return errOpenScan
	}
	end := groupEnd(w.group)
	if upper != nil {
		end = slices.Concat(w.key[:prefixLen], upper)
	}
	*w.held = heldRows{} // range deletions are rare
	return w.b.DeleteRange(w.write(lower), end, nil)
}
