package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble keeps a deleted row as a tombstone until a compaction drops it, and an iterator steps over each one. After a
// mass deletion, a listing of an empty range would stay slow until later writes cause that compaction.
const (
	minDeadRows     = 1000      // that one scan must have stepped over
	deadRowsPerRow  = 4         // and this many for each row that it returned
	maxCompactBytes = 256 << 20 // larger ranges are left to Pebble's own compactions
	// After a compaction, the next one waits for minCompactPause, and for compactPauseFactor times its duration.
	minCompactPause    = 2 * time.Second
	compactPauseFactor = 20
)

// CompactIfSparse compacts the range that a query's iterator has passed, in the background, if that range is mostly
// deleted rows. Call it before Close. It does nothing for other iterators.
func CompactIfSparse(it Iterator) {
	i, ok := it.(*iterator)
	if !ok || i.store == nil {
		return
	}
	stats := i.it.Stats()
	rows := stats.ForwardStepCount[pebble.InterfaceCall] + stats.ForwardSeekCount[pebble.InterfaceCall]
	if dead := stats.ForwardStepCount[pebble.InternalIterCall] - rows; dead < minDeadRows || dead < deadRowsPerRow*rows {
		return
	}
	end := i.upper
	if i.it.Valid() {
		end = append(slices.Clone(i.it.Key()), 0)
	}
	i.store.compactor.start(i.store.db, i.lower, end)
}

// rangeCompactor runs one manual compaction at a time.
type rangeCompactor struct {
	wg sync.WaitGroup
	mu struct {
		sync.Mutex
		cancel    context.CancelFunc // of the running compaction, or nil
		notBefore time.Time
		closed    bool
	}
}

// start compacts a key range, unless a compaction is running or has just ended.
func (c *rangeCompactor) start(db *pebble.DB, lower, upper []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	if c.mu.closed || c.mu.cancel != nil || began.Before(c.mu.notBefore) {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.mu.cancel = cancel
	c.wg.Go(func() {
		defer cancel()
		if size, err := db.EstimateDiskUsage(lower, upper); err == nil && size <= maxCompactBytes {
			_ = db.Compact(ctx, lower, upper, false) // pebbleMonitor reports a failed compaction
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.cancel = nil
		c.mu.notBefore = time.Now().Add(max(minCompactPause, compactPauseFactor*time.Since(began)))
	})
}

// close cancels the running compaction and waits for it. Call it before closing the store.
func (c *rangeCompactor) close() {
	c.mu.Lock()
	c.mu.closed = true
	if c.mu.cancel != nil {
		c.mu.cancel()
	}
	c.mu.Unlock()
	c.wg.Wait()
}
