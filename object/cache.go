package object

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
)

const (
	cacheTick      = 30 * time.Second // an unused window leaves the cache after one to two ticks
	maxGhosts      = 8192             // of one generation
	windowsPerSlot = 64               // bounds the search for a window
)

// windowCache lets the readers of a blob share its windows.
//
// Hundreds of ranks load the same weights, and a blob has only k data drives. So a reader first looks
// for a window that another has fetched or is fetching. A window stays after its last reader only
// if it was used twice, so a scan does not displace hot data. A ghost records the first use.
//
// Blobs never change, and each request finds its blob IDs by its own authorized metadata lookup, so
// nothing is ever invalidated. Idle windows keep their admission to the read gate, which evicts them
// before it refuses or delays a read.
type windowCache struct {
	limit int64 // bytes of idle windows; 0 turns sharing off too
	hits  atomic.Int64
	idle  atomic.Int64 // bytes; written under mu
	gate  *splitGate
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
	users  int
	listed bool          // in slots
	hot    bool          // used more than once
	aged   bool          // idle at the last tick
	lru    *list.Element // while idle
}

func newWindowCache(limit int64, gate *splitGate) *windowCache {
	c := &windowCache{limit: limit, gate: gate}
	c.mu.slots, c.mu.ghosts[0] = map[blobOffset][]*loaded{}, map[blobOffset]bool{}
	gate.bulk.cache = c
	return c
}

// slotOf names the widest window that contains off. Narrower windows lie inside it.
func slotOf(src *source, off int64) blobOffset {
	return blobOffset{src.blob.ID, off / (slabBody(src.g) << -wideLevel)}
}

// join returns a window that contains the first byte of x, or nil. The caller releases it.
func (c *windowCache) join(caller string, x extent) *loaded {
	if c.limit == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.joinLocked(caller, slotOf(x.src, x.off), x.off)
}

func (c *windowCache) joinLocked(caller string, slot blobOffset, off int64) *loaded {
	for _, w := range c.mu.slots[slot] {
		if w.off <= off && off < w.off+w.n {
			if w.lru != nil {
				w.main.transfer(caller)
			}
			c.unparkLocked(w)
			w.users++
			w.hot = true
			return w
		}
	}
	return nil
}

// add lists w, which the caller is about to fetch. If another reader was quicker, it joins and returns
// that reader's window instead.
func (c *windowCache) add(caller string, src *source, w *loaded) *loaded {
	if c.limit == 0 {
		return w
	}
	slot, ghost := slotOf(src, w.off), blobOffset{src.blob.ID, w.off}
	c.mu.Lock()
	defer c.mu.Unlock()
	if other := c.joinLocked(caller, slot, w.off); other != nil {
		return other
	}
	if len(c.mu.slots[slot]) == windowsPerSlot {
		return w
	}
	c.mu.slots[slot] = append(c.mu.slots[slot], w)
	w.cache, w.slot = c, slot
	w.cacheState = cacheState{users: 1, listed: true, hot: c.mu.ghosts[0][ghost] || c.mu.ghosts[1][ghost]}
	if c.mu.ghosts[0][ghost] = true; len(c.mu.ghosts[0]) == maxGhosts {
		c.ageGhostsLocked()
	}
	c.scheduleLocked()
	return w
}

// forget keeps further readers from finding w, which the caller is using.
func (c *windowCache) forget(w *loaded) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unlistLocked(w)
}

// release ends one use of w.
func (c *windowCache) release(w *loaded) {
	c.mu.Lock()
	w.users--
	drop := w.users == 0 && !c.parkLocked(w)
	if drop {
		c.unlistLocked(w)
	}
	c.mu.Unlock()
	if drop {
		w.free()
	}
}

// parkLocked keeps a window that nobody uses, and reports whether it did.
func (c *windowCache) parkLocked(w *loaded) bool {
	if !w.listed || !w.hot || c.mu.closed || w.main.weight > c.limit || c.gate.wanted() {
		return false
	}
	for c.idle.Load()+w.main.weight > c.limit || !c.gate.moveToBulk(w.main, c.gate.bulk.acquireFree) {
		if !c.evictLocked() {
			return false
		}
	}
	w.main.transfer("") // an idle window counts towards nobody's share
	w.lru, w.aged = c.mu.lru.PushBack(w), false
	c.idle.Add(w.main.weight)
	c.scheduleLocked()
	return true
}

func (c *windowCache) unparkLocked(w *loaded) {
	if w.lru != nil {
		c.mu.lru.Remove(w.lru)
		c.idle.Add(-w.main.weight)
		w.lru = nil
	}
}

func (c *windowCache) unlistLocked(w *loaded) {
	if !w.listed {
		return
	}
	w.listed = false
	if rest := slices.DeleteFunc(c.mu.slots[w.slot], func(x *loaded) bool { return x == w }); len(rest) > 0 {
		c.mu.slots[w.slot] = rest
	} else {
		delete(c.mu.slots, w.slot)
	}
}

// evict frees the oldest idle window, and reports whether there was one. c may be nil.
func (c *windowCache) evict() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.evictLocked()
}

func (c *windowCache) evictLocked() bool {
	oldest := c.mu.lru.Front()
	if oldest == nil {
		return false
	}
	w := oldest.Value.(*loaded)
	c.unparkLocked(w)
	c.unlistLocked(w)
	w.free()
	return true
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
	for c.mu.lru.Len() > 0 && c.mu.lru.Front().Value.(*loaded).aged {
		c.evictLocked()
	}
	for e := c.mu.lru.Front(); e != nil; e = e.Next() {
		e.Value.(*loaded).aged = true
	}
	c.ageGhostsLocked()
	if c.mu.timer = nil; c.mu.lru.Len() > 0 || len(c.mu.ghosts[1]) > 0 {
		c.scheduleLocked()
	}
}

func (c *windowCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed = true; c.mu.timer != nil {
		c.mu.timer.Stop()
	}
	for c.mu.lru.Len() > 0 {
		c.evictLocked()
	}
}

// CacheStats describes the gateway's cache of hot data.
type CacheStats struct {
	HitBytes  int64 // body bytes sent from a window that another read fetched
	IdleBytes int64 // buffer memory of the cached windows that no read is using
}

// CacheStats returns the cache's present figures.
func (e *Engine) CacheStats() CacheStats {
	return CacheStats{HitBytes: e.cache.hits.Load(), IdleBytes: e.cache.idle.Load()}
}
