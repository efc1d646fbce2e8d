package read

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"objstore/blob"
)

const (
	maxRecent = 1 << 16       // runs; beyond that, a first read leaves no record
	maxHeld   = 1 << 11       // runs of one read
	recentFor = 2 * cacheTick // as long as an unused window can stay in the cache
)

// recentRuns remembers which bytes were placed lately, so that their next reader uses the cache.
//
// Placed bytes never reach the gateway. If a thousand ranks had the same weights placed, they would
// queue at k drives. But the second epoch over a large dataset must not go through the gateway: it
// would cross the network twice, and be evicted before the third. So this is a ghost cache, an LRU
// list without data that has the real cache's size. It compares bytes and not windows, because
// clients split a large GET into adjacent ranges at any offset.
//
// So the first read is placed, the second fills the cache, and later ones read no drive. If two
// reads of a range that is larger than the cache overlap in time, the later one passes the gateway
// although it may share nothing.
//
// Invariant: a run is known while a request is reading it, and afterwards only for as long as the
// cache could have kept it.
type recentRuns struct {
	limit int64 // bytes of the runs that nobody is reading
	mu    struct {
		sync.Mutex
		slots map[blobOffset][]*recentRun // by slotOf
		count int
		lru   list.List // the runs that nobody is reading, the oldest first
		idle  int64     // the memory that those would take
	}
}

// recentRun is a run of bytes inside one slot. recentRuns.mu guards it.
type recentRun struct {
	window
	slot    blobOffset
	readers int
	lru     *list.Element // while it has no reader
	since   time.Time     // when it lost the last one
}

func newRecentRuns(limit int64) *recentRuns {
	r := &recentRuns{limit: limit}
	r.mu.slots = map[blobOffset][]*recentRun{}
	return r
}

// overlap returns how many bytes of x lie in the window.
func (w window) overlap(x Extent) int64 {
	return max(0, min(w.off+w.n, x.Off+x.N)-max(w.off, x.Off))
}

// visit reports whether most of x, which lies in one slot, was read lately. If not, it records x.
// It appends the runs that the caller has to release to held.
func (r *recentRuns) visit(x Extent, held []*recentRun) (_ []*recentRun, hot bool) {
	if len(held) >= maxHeld {
		r.release(held[:maxHeld/2])
		held = slices.Delete(held, 0, maxHeld/2)
	}
	slot := slotOf(x.Source, x.Off)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evictLocked()
	runs, known := r.mu.slots[slot], int64(0)
	for _, run := range runs {
		known += run.overlap(x)
	}
	if known > x.N/2 {
		for _, run := range runs {
			if run.overlap(x) > 0 {
				r.unparkLocked(run)
				run.readers++
				held = append(held, run)
			}
		}
		return held, true
	}
	if len(runs) < windowsPerSlot && r.mu.count < maxRecent {
		run := &recentRun{window: window{x.Off, x.N}, slot: slot, readers: 1}
		r.mu.slots[slot], held = append(runs, run), append(held, run)
		r.mu.count++
	}
	return held, false
}

// release ends one reader's use of the runs.
func (r *recentRuns) release(runs []*recentRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var size int64
	for _, run := range runs {
		size += run.size()
	}
	for _, run := range runs {
		run.readers--
		switch {
		case run.readers > 0:
		case size > r.limit: // a repetition would evict the end of the read before it got there
			r.removeLocked(run)
		default:
			run.lru, run.since = r.mu.lru.PushBack(run), time.Now()
			r.mu.idle += run.size()
		}
	}
}

// size returns the memory that the cache would need for the run.
func (run *recentRun) size() int64 { return blob.SizeOf(int(run.n)) }

func (r *recentRuns) unparkLocked(run *recentRun) {
	if run.lru != nil {
		r.mu.lru.Remove(run.lru)
		r.mu.idle -= run.size()
		run.lru = nil
	}
}

func (r *recentRuns) removeLocked(run *recentRun) {
	r.unparkLocked(run)
	r.mu.count--
	rest := slices.DeleteFunc(r.mu.slots[run.slot], func(x *recentRun) bool { return x == run })
	r.mu.slots[run.slot] = rest
	if len(rest) == 0 {
		delete(r.mu.slots, run.slot)
	}
}

// evictLocked forgets the runs that the cache would have lost by now.
func (r *recentRuns) evictLocked() {
	for r.mu.lru.Len() > 0 {
		run := r.mu.lru.Front().Value.(*recentRun)
		if r.mu.idle <= r.limit && r.mu.count < maxRecent && time.Since(run.since) < recentFor {
			return
		}
		r.removeLocked(run)
	}
}
