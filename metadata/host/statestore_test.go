package host

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"objstore/internal/ident"
)

const stateTestRows = 1000

func stateTestKey(i int) []byte { return fmt.Appendf(nil, "row%06d", i) }

func newTestWriter(t *testing.T, s *stores) *writer {
	b := &lazyBatch{Batch: s.state.db.NewIndexedBatch()}
	w := newWriter(b, 1, &heldRows{})
	t.Cleanup(func() { mustSucceed(t, errors.Join(w.release(), b.Close())) })
	return w
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func emptyStores(t *testing.T, fs vfs.FS) *stores {
	cfg := &Config{Dir: "/drive", FS: fs}
	cfg.setDefaults()
	s, err := openStores(cfg, storeHooks{})
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, s.close()) })
	return s
}

// compactedStores returns stores that have the even rows of group 1 in the last level.
func compactedStores(t *testing.T) *stores { return compactedStoresOn(t, vfs.NewMem()) }

func compactedStoresOn(t *testing.T, fs vfs.FS) *stores {
	s := emptyStores(t, fs)
	mustSucceed(t, s.state.put(1, &appliedMeta{entryID: entryID{1, 1}}))
	w := newTestWriter(t, s)
	for i := range stateTestRows {
		mustSucceed(t, w.Set(stateTestKey(2*i), stateTestKey(i)))
	}
	mustSucceed(t, s.state.commit(w.b.Batch))
	mustSucceed(t, s.state.db.Compact(t.Context(), prefix(1, 0), groupEnd(1), false))
	return s
}

// installSnapshot copies group 1 from one store to another.
func installSnapshot(t *testing.T, from, to *stores, fs vfs.FS, marks bool) {
	src, err := newSnapshotSource(from.state, chunkInfo{stream: ident.New(), group: 1, to: 2, from: 1, node: 1, term: 1}, 4<<10)
	mustSucceed(t, err)
	defer func() { mustSucceed(t, src.close()) }()
	r := &receiver{fs: fs, dir: to.stageDir, state: to.state, now: func() int64 { return 0 }, marks: func() bool { return marks }}
	var staged *stagedSnapshot
	for staged == nil {
		chunk, err := src.next()
		mustSucceed(t, err)
		staged, err = r.take(chunk)
		mustSucceed(t, err)
	}
	mustSucceed(t, staged.ingest(to.state))
}

func wantFilteredMisses(t *testing.T, s *stores) {
	t.Helper()
	if m := s.state.db.Metrics(); m.Levels[6].TablesCount == 0 || m.Levels[6].TablesCount != m.Total().TablesCount {
		t.Fatalf("the test needs all tables in the last level:\n%s", m)
	}
	w := newTestWriter(t, s)
	for i := range stateTestRows {
		if _, ok, err := w.Get(stateTestKey(2*(i*7%stateTestRows) + 1)); ok || err != nil {
			t.Fatalf("absent row: found %t, error %v", ok, err)
		}
	}
	if hits := s.state.db.Metrics().Filter.Hits; hits < stateTestRows*9/10 {
		t.Errorf("filters answered %d of %d lookups", hits, stateTestRows)
	}
}

func TestApplyUsesTheFiltersOfTheLastLevel(t *testing.T) {
	wantFilteredMisses(t, compactedStores(t))
}

func TestAnInstalledSnapshotHasFiltersAndIsVisibleToQueries(t *testing.T) {
	fs := vfs.NewMem()
	to := emptyStores(t, fs)
	mustSucceed(t, to.state.views.acquire(to.state.db).release())
	installSnapshot(t, compactedStores(t), to, fs, true)
	wantFilteredMisses(t, to)
	v := to.state.views.acquire(to.state.db)
	r := newReader(v.snapshot, 1)
	_, ok, err := r.Get(stateTestKey(0))
	if err = errors.Join(err, r.release(), v.release()); err != nil || !ok {
		t.Errorf("query after the install: found %t, error %v", ok, err)
	}
}

// Release 0.1 would send the mark on as a data row, so it must not be stored while a rollback is possible.
func TestACopyMarkIsStoredOnlyIfTheFormatHasIt(t *testing.T) {
	for _, marks := range []bool{false, true} {
		fs := vfs.NewMem()
		to := emptyStores(t, fs)
		installSnapshot(t, compactedStores(t), to, fs, marks)
		if mark, err := to.state.copyMark(1); err != nil || (mark != nil) != marks {
			t.Errorf("marks %t: got %v, %v", marks, mark, err)
		}
	}
}

func TestAFailedMoveIsReportedAlthoughALaterSeekSucceeds(t *testing.T) {
	for name, move := range map[string]func(Iterator) bool{
		"Next":   Iterator.Next,
		"SeekGE": func(it Iterator) bool { return it.SeekGE(stateTestKey(2)) },
	} {
		var failing atomic.Bool
		s := compactedStoresOn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") && failing.Load() {
				return syscall.EMFILE
			}
			return nil
		})))
		r := newReader(s.state.db, 1)
		it, err := r.Iter(nil, nil)
		mustSucceed(t, err)
		failing.Store(true)
		first := move(it)
		failing.Store(false)
		second := it.SeekGE(stateTestKey(4))
		if err := it.Close(); first || !second || !errors.Is(err, syscall.EMFILE) {
			t.Errorf("%s found a row: %t; the later seek: %t; Close: %v", name, first, second, err)
		}
	}
}

func TestApplyReadsItsOwnWritesAndKeepsValuesUntilTheNextWrite(t *testing.T) {
	w := newTestWriter(t, compactedStores(t))
	get := func(i int, want []byte) []byte {
		t.Helper()
		v, ok, err := w.Get(stateTestKey(i))
		if err != nil || ok != (want != nil) || string(v) != string(want) {
			t.Fatalf("row %d: got %q, %t, %v; want %q", i, v, ok, err, want)
		}
		return v
	}
	first := get(0, stateTestKey(0))
	get(1998, stateTestKey(999))
	if string(first) != string(stateTestKey(0)) {
		t.Errorf("a later Get changed the first value to %q", first)
	}
	get(1, nil)
	mustSucceed(t, w.Set(stateTestKey(1), []byte("new")))
	get(1, []byte("new"))
	mustSucceed(t, w.Delete(stateTestKey(2)))
	get(2, nil)
	mustSucceed(t, w.DeleteRange(stateTestKey(0), stateTestKey(6)))
	get(1, nil)
	get(4, nil)
	get(6, stateTestKey(3))
}
