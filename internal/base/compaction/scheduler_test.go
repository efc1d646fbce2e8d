package compaction

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// backlog is a store that always has a compaction waiting.
type backlog struct{ limit, asked, started atomic.Int32 }

func (b *backlog) GetAllowedWithoutPermission() int {
	b.asked.Add(1)
	return int(b.limit.Load())
}

func (*backlog) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return true, pebble.WaitingCompaction{}
}

func (b *backlog) Schedule(pebble.CompactionGrantHandle) bool {
	b.started.Add(1)
	return true
}

func TestEventsStartCompactionsUpToTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, store := NewScheduler(), &backlog{}
		store.limit.Store(1)
		s.Register(1, store)
		time.Sleep(time.Minute)
		if n := store.asked.Load(); n != 0 {
			t.Errorf("an idle store was polled %d times", n)
		}
		_, first := s.TrySchedule()
		for _, step := range []struct {
			what           string
			event          func()
			limit, started int32
		}{
			{"a flush at the limit", s.UpdateGetAllowedWithoutPermission, 1, 0},
			{"a flush that raises the limit", s.UpdateGetAllowedWithoutPermission, 3, 2},
			{"the end of a compaction", first.Done, 3, 1},
			{"closing", s.Unregister, 3, 0},
			{"a late flush", s.UpdateGetAllowedWithoutPermission, 9, 0},
		} {
			store.limit.Store(step.limit)
			step.event()
			synctest.Wait()
			if n := store.started.Swap(0); n != step.started {
				t.Errorf("%s started %d compactions, expected %d", step.what, n, step.started)
			}
		}
	})
}

// Pebble stops writes while level 0 is full, so a lost wake-up would make this test hang.
func TestAStoreKeepsUpWithItsFlushes(t *testing.T) {
	const flushes, fullLevel = 200, 4
	opts := &pebble.Options{FS: vfs.NewMem(), L0CompactionThreshold: 2, L0StopWritesThreshold: fullLevel,
		CompactionConcurrencyRange: func() (int, int) { return 1, 3 }}
	opts.Experimental.CompactionScheduler = NewScheduler()
	db, err := pebble.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	for range flushes {
		if err := errors.Join(db.Set([]byte("key"), nil, pebble.NoSync), db.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	if n := db.Metrics().Levels[0].Sublevels; n > 2*fullLevel {
		t.Errorf("level 0 has %d sublevels after %d flushes", n, flushes)
	}
	if err := errors.Join(db.Compact(t.Context(), []byte("a"), []byte("z"), true), db.Close()); err != nil {
		t.Fatal(err)
	}
}
