package host

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

// Pebble frees deleted rows when later writes cause flushes and compactions, but a full drive
// refuses those writes. The tombstones of 30,000 inline objects fit in one memtable, for example,
// and would hold 240 MB for ever. So while Config.LowSpace is true, the host does that work itself:
//
//  1. It flushes the state store, which also lets maintain cut the logs.
//  2. It compacts the cut part of each log.
//  3. It moves the tables whose tombstones cover the most bytes down, one at a time.
//
// A step needs temporary space only for the tables that overlap one table, however large the store
// is. A compaction that would take the drive's last free bytes fails instead (compactionFloor).
const (
	reclaimTicks       = 50              // between two rounds
	reclaimRound       = 2 * time.Second // after which a round starts no further step
	reclaimPauseFactor = 4               // a pause lasts this many times as long as its round
	reclaimBackoff     = 4               // and this many intervals after a failure

	minFlushBytes = 32 << 10 // about a hundred deletes
	// Early flushes end at this depth of level 0, half of that at which Pebble stops all writes.
	maxReclaimSublevels = 32

	// A step must be expected to free 1/reclaimShare of the store, within these bounds.
	reclaimShare    = 256
	minReclaimBytes = 1 << 20
	maxReclaimBytes = stateTableBytes
)

// runReclaimer has its own goroutine, because a long compaction must not delay the cutting of logs.
func (h *Host) runReclaimer() {
	interval := reclaimTicks * h.cfg.TickInterval
	for pause := interval; retry.Pause(h.ctx, pause); {
		pause = interval
		if !h.cfg.LowSpace() {
			h.stores.floor.bytes.Store(0)
			continue
		}
		began := time.Now()
		if err := h.stores.reclaim(h.ctx, slices.Collect(maps.Keys(*h.replicas.Load()))); err != nil {
			pause *= reclaimBackoff // guardFS and pebbleMonitor report the failure
		}
		pause = min(max(pause, reclaimPauseFactor*time.Since(began)), time.Minute)
	}
}

// reclaim runs one round. A step that fails does not end it, because the next may need less space.
func (s *stores) reclaim(ctx context.Context, groups []ident.Group) error {
	free, err := s.floor.adjust()
	if err != nil {
		return err
	}
	// A flush that keeps failing closes the stores, and a manual compaction begins with a flush.
	unflushed := s.state.unflushed.Load()
	mayFlush := unflushed < free
	if mayFlush && unflushed >= minFlushBytes && s.state.db.Metrics().Levels[0].Sublevels < maxReclaimSublevels {
		if err := s.state.flush(); err != nil {
			return err
		}
	}
	var errs []error
	for _, g := range groups {
		errs = append(errs, s.log.compactCut(ctx, g, free))
	}
	tried := map[pebble.TableNum]bool{}
	for began := time.Now(); mayFlush && ctx.Err() == nil && time.Since(began) < reclaimRound; {
		levels, err := s.state.db.SSTables()
		if err != nil {
			return err
		}
		table := mostDeleting(levels, tried)
		if table == nil {
			break
		}
		tried[table.FileNum] = true
		// Pebble compacts whole tables, so one key selects one table in each level.
		key := table.Smallest.UserKey
		errs = append(errs, s.state.db.Compact(ctx, key, append(slices.Clone(key), 0), false))
	}
	return errors.Join(errs...)
}

// compactCut drops the entries that were cut from a group's log from the store's tables.
func (s *logStore) compactCut(ctx context.Context, g ident.Group, free uint64) error {
	row, err := s.get(prefix(g, logTrunc))
	if err != nil || row == nil {
		return err
	}
	cut, err := decodeEntryID(row)
	if err != nil || cut.index == 0 {
		return err
	}
	lower, upper := entryKey(nil, g, 0), entryKey(nil, g, cut.index)
	if dead, err := s.db.EstimateDiskUsage(lower, upper); err != nil || dead < minReclaimBytes || !s.flushFits(free) {
		return err
	}
	return s.db.Compact(ctx, lower, upper, false)
}

// flushFits reports whether a flush is known to need less than free bytes. It writes only the
// entries that were not cut.
func (s *logStore) flushFits(free uint64) bool {
	if free > s.db.Metrics().MemTable.Size {
		return true
	}
	it, err := s.db.NewIter(nil)
	if err != nil {
		return false
	}
	var live uint64
	for ok := it.First(); ok && live < free; ok = it.Next() {
		value := it.LazyValue()
		live += uint64(entryOverhead + value.Len())
	}
	return it.Close() == nil && live < free
}

// mostDeleting returns the table whose compaction is expected to free the most, or nil if none is
// worth it. Pebble rewrites the tables of the last level by itself if they have many tombstones.
func mostDeleting(levels [][]pebble.SSTableInfo, skip map[pebble.TableNum]bool) (best *pebble.SSTableInfo) {
	most := min(max(sizeOfTables(levels...)/reclaimShare, minReclaimBytes), maxReclaimBytes)
	level0 := sizeOfTables(levels[0])
	for level, tables := range levels[:len(levels)-1] {
		for i, t := range tables {
			dead := t.TableStats.PointDeletionsBytesEstimate + t.TableStats.RangeDeletionsBytesEstimate
			if level == 0 && t.TableStats.NumDeletions > 0 {
				dead += level0 // the estimates cover only lower levels
			}
			if dead >= most && !skip[t.FileNum] {
				best, most = &tables[i], dead
			}
		}
	}
	return best
}

func sizeOfTables(levels ...[]pebble.SSTableInfo) (bytes uint64) {
	for _, tables := range levels {
		for i := range tables {
			bytes += tables[i].Size
		}
	}
	return bytes
}
