package host

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/ident"
)

// fixedFreeFS reports a chosen number of free bytes.
type fixedFreeFS struct {
	vfs.FS
	free atomic.Uint64
}

func (f *fixedFreeFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: f.free.Load()}, nil
}

const reclaimTestRows, reclaimTestRowBytes = 4000, 1000

// storesWithRows returns stores with 1 GiB free and incompressible rows of group 1 in level 0.
func storesWithRows(t *testing.T) (*stores, *fixedFreeFS) {
	fs := &fixedFreeFS{FS: vfs.NewMem()}
	fs.free.Store(1 << 30)
	s := emptyStores(t, fs)
	w := newTestWriter(t, s)
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, reclaimTestRowBytes)
	for i := range reclaimTestRows {
		_, err := random.Read(value)
		mustSucceed(t, errors.Join(err, w.Set(stateTestKey(i), value)))
	}
	mustSucceed(t, errors.Join(s.state.commit(w.b.Batch), s.state.flush()))
	return s, fs
}

// deleteMostRows leaves every tenth row.
func deleteMostRows(t *testing.T, s *stores) {
	w := newTestWriter(t, s)
	for i := range reclaimTestRows {
		if i%10 != 0 {
			mustSucceed(t, w.Delete(stateTestKey(i)))
		}
	}
	mustSucceed(t, s.state.commit(w.b.Batch))
}

// reclaimAll returns the size of db's tables after two rounds. Pebble computes the statistics of
// the first round's flush in the background.
func reclaimAll(t *testing.T, s *stores, db *pebble.DB) uint64 {
	for range 2 {
		mustSucceed(t, s.reclaim(t.Context(), []ident.Group{1}))
		synctest.Wait()
	}
	levels, err := db.SSTables()
	mustSucceed(t, err)
	return sizeOfTables(levels...)
}

func TestReclaimingFreesDeletedRowsAndThenRests(t *testing.T) {
	for _, lastLevel := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, fs := storesWithRows(t)
			db := s.state.db
			if lastLevel {
				mustSucceed(t, db.Compact(t.Context(), prefix(1, 0), groupEnd(1), false))
			}
			wantRest := func(when string) {
				before := db.Metrics()
				reclaimAll(t, s, db)
				if db.Metrics().Flush.Count != before.Flush.Count || db.Metrics().Compact.Count != before.Compact.Count {
					t.Errorf("it flushed or compacted %s", when)
				}
			}
			wantRest("without deletes")
			deleteMostRows(t, s)
			fs.free.Store(minFlushBytes)
			wantRest("without space for the flush")
			fs.free.Store(2 << 20)
			if size := reclaimAll(t, s, db); size > reclaimTestRows*reclaimTestRowBytes/5 {
				t.Errorf("last level %t: %d bytes are left", lastLevel, size)
			}
			wantRest("after everything was freed")
			if rows, _ := scanAsQuery(t, s); rows != reclaimTestRows/10 {
				t.Errorf("%d rows are left", rows)
			}
		})
	}
}

func TestReclaimingFreesCutEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries, size = 40, 100_000
		s, fs := storesWithRows(t)
		db := s.log.db
		for i := range uint64(entries) {
			mustSucceed(t, db.Set(entryKey(nil, 1, i+1), make([]byte, size), nil))
		}
		mustSucceed(t, errors.Join(db.Flush(), db.DeleteRange(entryKey(nil, 1, 0), entryKey(nil, 1, entries), nil),
			db.Set(prefix(1, logTrunc), entryID{entries - 1, 1}.encode(nil), nil)))
		fs.free.Store(size / 2)
		if reclaimAll(t, s, db) < entries*size {
			t.Error("it flushed without space for the live entry")
		}
		fs.free.Store(2 * size)
		if left := reclaimAll(t, s, db); left < size || left > 2*size {
			t.Errorf("%d bytes are left, want one entry", left)
		}
	})
}

func TestOnlyFlushesMayUseTheLastFreeBytes(t *testing.T) {
	s, fs := storesWithRows(t)
	deleteMostRows(t, s)
	fs.free.Store(4 << 20)
	_, err := s.floor.adjust()
	mustSucceed(t, err)
	fs.free.Store(1 << 20)
	mustSucceed(t, s.state.flush())
	compact := func() error { return s.state.db.Compact(t.Context(), prefix(1, 0), groupEnd(1), false) }
	if err := compact(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("at the floor: got %v", err)
	}
	fs.free.Store(2 << 20)
	mustSucceed(t, errors.Join(compact(), s.fs.err()))
}
