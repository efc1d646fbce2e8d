package host

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// scanAsQuery reads all rows of group 1 as a listing does. It returns their number, and the number of steps that took.
func scanAsQuery(t *testing.T, s *stores) (rows, steps int) {
	t.Helper()
	v := s.state.views.acquire(s.state.db)
	r := newReader(v.snapshot, 1)
	r.store = s.state
	it, err := r.Iter(nil, nil)
	mustSucceed(t, err)
	for it.Next() {
		rows++
	}
	inner, ok := it.(*iterator)
	if !ok {
		t.Fatalf("unexpected iterator %T", it)
	}
	steps = inner.it.Stats().ForwardStepCount[pebble.InternalIterCall]
	CompactIfSparse(it)
	mustSucceed(t, errors.Join(it.Close(), r.release(), v.release()))
	s.state.compactor.wg.Wait()
	return rows, steps
}

func TestAScanOverDeletedRowsMakesTheNextOneCheap(t *testing.T) {
	const written = 4 * minDeadRows
	s := emptyStores(t, vfs.NewMem())
	write := func(f func(w *writer, i int) error) {
		w := newTestWriter(t, s)
		for i := range written {
			mustSucceed(t, f(w, i))
		}
		mustSucceed(t, s.state.commit(w.b.Batch))
	}
	write(func(w *writer, i int) error { return w.Set(stateTestKey(i), nil) })
	scanAsQuery(t, s)
	if s.state.db.Metrics().Flush.Count != 0 {
		t.Fatal("a scan over live rows caused a compaction")
	}
	mustSucceed(t, s.state.flush())
	write(func(w *writer, i int) error {
		if i == written/2 {
			return nil
		}
		return w.Delete(stateTestKey(i))
	})
	_, before := scanAsQuery(t, s)
	if rows, after := scanAsQuery(t, s); rows != 1 || before < written || after > 2 {
		t.Errorf("%d rows in %d steps, then %d; want 1 row, and at most 2 steps the second time", rows, before, after)
	}
}
