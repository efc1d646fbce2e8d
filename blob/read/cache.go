package read

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/internal/ident"
)

const (
	cacheTick      = 30 * time.Second // an unused window leaves the cache after one to two ticks
	maxGhosts      = 8192             // of one generation
	windowsPerSlot = 64               // bounds the search for a window
)

// windowCache lets the readers of a blob share its windows.
//
// Hundreds of ranks load the same weights, and a blob has only k data drives. So a reader first
// looks for a window that another has fetched or is fetching. A window stays after its last reader
// only if it was used twice, so a scan does not displace hot data. A ghost records the first use.
//
// Blobs never change, and each request finds its blob IDs by its own authorized metadata lookup, so
// nothing is ever invalidated. Invariant: idle windows count towards nobody's share, and fit into
// the memory that is not admitted. They therefore never delay a read.
type windowCache struct {
	limit int64 // bytes of idle windows; 0 turns sharing off too
	mem   *blob.Memory
	hits  atomic.Int64
	idle  atomic.Int64 // bytes; written under mu
	mu    struct {
		sync.Mutex
		slots  map[blobOffset][]*loaded // by slotOf
		lru    list.List                // idle windows, the oldest first
		ghosts [2]map[blobOffset]bool   // the present generation and the one before
		timer  *time.Timer              // nil while there is nothing to expire
		closed bool
	}
}

type blobOffset struct {
	blob ident.ID
	off  int64
}

// cacheState is the part of a loaded window that windowCache.mu guards.
type cacheState struct {
	slot   blobOffset
	users  int
	listed bool          // in slots
	hot    bool          // used more than once
	aged   bool          // idle at the last tick
	lru    *list.Element // while idle
}

func newWindowCache(limit int64, mem *blob.Memory) *windowCache {
	c := &windowCache{limit: limit, mem: mem}
	c.mu.slots, c.mu.ghosts[0] = map[blobOffset][]*loaded{}, map[blobOffset]bool{}
	mem.Reclaim = func(free int64) {
		if c.idle.Load() > free {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.shrinkLocked(free)
		}
	}
	return c
}

// slotOf names the widest window that contains off. Narrower windows lie inside it.
func slotOf(src *Source, off int64) blobOffset {
	return blobOffset{src.Blob.ID, off / (wideWindow * slabBody(src.g))}
}

// join returns a window that contains the first byte of x, or nil. The caller releases it.
func (c *windowCache) join(ctx context.Context, x Extent) *loaded {
	if c.limit == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.joinLocked(ctx, slotOf(x.Source, x.Off), x.Off)
}

func (c *windowCache) joinLocked(ctx context.Context, slot blobOffset, off int64) *loaded {
	for _, w := range c.mu.slots[slot] {
		if w.off <= off && off < w.off+w.n && (w.lru == nil || w.main.ChargeBulk(ctx)) {
			c.unparkLocked(w)
			w.users++
			w.hot = true
			return w
		}
	}
	return nil
}

// holdsMost reports whether most of x, which lies in one slot, is in memory or on its way there.
func (c *windowCache) holdsMost(x Extent) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	var held int64
	for _, w := range c.mu.slots[slotOf(x.Source, x.Off)] {
		held += w.overlap(x)
	}
	return held > x.N/2
}

// add lists w, which the caller is about to fetch for x. If another reader was quicker, it joins and
// returns that reader's window instead.
func (c *windowCache) add(ctx context.Context, x Extent, w *loaded) *loaded {
	if c.limit == 0 {
		return w
	}
	slot, ghost := slotOf(x.Source, w.off), blobOffset{x.Source.Blob.ID, w.off}
	c.mu.Lock()
	defer c.mu.Unlock()
	if other := c.joinLocked(ctx, slot, w.off); other != nil {
		return other
	}
	if len(c.mu.slots[slot]) == windowsPerSlot {
		return w
	}
	c.mu.slots[slot] = append(c.mu.slots[slot], w)
	w.cache, w.cacheState = c, cacheState{slot: slot, users: 1, listed: true}
	w.hot = x.hot || c.mu.ghosts[0][ghost] || c.mu.ghosts[1][ghost]
	c.mu.ghosts[0][ghost] = true
	if len(c.mu.ghosts[0]) == maxGhosts {
		c.ageGhostsLocked()
	}
	c.scheduleLocked()
	return w
}

// forget keeps further readers from finding w, which the caller is using.
func (w *loaded) forget() {
	if c := w.cache; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.unlistLocked(w)
	}
}

// keeps ends one use of w. It reports false if the caller has to free w's memory.
func (c *windowCache) keeps(w *loaded) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	w.users--
	if w.users > 0 {
		return true
	}
	if !w.listed || !w.hot || c.mu.closed || w.main.Size > c.limit {
		c.unlistLocked(w)
		return false
	}
	w.lru, w.aged = c.mu.lru.PushBack(w), false
	c.idle.Add(w.main.Size) // before the admission ends, so that whoever gets it reclaims
	w.main.Discharge()
	c.shrinkLocked(c.limit)
	c.scheduleLocked()
	return true
}

func (c *windowCache) unparkLocked(w *loaded) {
	if w.lru != nil {
		c.mu.lru.Remove(w.lru)
		c.idle.Add(-w.main.Size)
		w.lru = nil
	}
}

func (c *windowCache) unlistLocked(w *loaded) {
	if !w.listed {
		return
	}
	w.listed = false
	c.mu.slots[w.slot] = slices.DeleteFunc(c.mu.slots[w.slot], func(x *loaded) bool { return x == w })
	if len(c.mu.slots[w.slot]) == 0 {
		delete(c.mu.slots, w.slot)
	}
}

// shrinkLocked frees the oldest idle windows until the rest has at most size bytes.
func (c *windowCache) shrinkLocked(size int64) {
	for c.idle.Load() > size {
		w := c.mu.lru.Front().Value.(*loaded)
		w.main.Release() // before idle falls, which lets others allocate without the lock
		c.unparkLocked(w)
		c.unlistLocked(w)
	}
}

func (c *windowCache) ageGhostsLocked() {
	c.mu.ghosts = [2]map[blobOffset]bool{{}, c.mu.ghosts[0]}
}

func (c *windowCache) scheduleLocked() {
	if c.mu.timer == nil && !c.mu.closed {
		c.mu.timer = time.AfterFunc(cacheTick, c.tick)
	}
}

// tick expires what was not used since the last tick, so that an idle node gives its memory back.
func (c *windowCache) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	var fresh int64
	for e := c.mu.lru.Front(); e != nil; e = e.Next() {
		if w := e.Value.(*loaded); !w.aged {
			w.aged, fresh = true, fresh+w.main.Size
		}
	}
	c.shrinkLocked(fresh)
	c.ageGhostsLocked()
	c.mu.timer = nil
	if c.mu.lru.Len() > 0 || len(c.mu.ghosts[1]) > 0 {
		c.scheduleLocked()
	}
}

func (c *windowCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.closed = true
	if c.mu.timer != nil {
		c.mu.timer.Stop()
	}
	c.shrinkLocked(0)
}

// CacheStats returns the body bytes that were sent from a window that another read fetched, and the
// memory of the cached windows that no read is using.
func (r *Reader) CacheStats() (hitBytes, idleBytes int64) {
	return r.cache.hits.Load(), r.cache.idle.Load()
}
