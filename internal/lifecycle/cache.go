package lifecycle

import (
	"sync"
	"time"

	"objstore/internal/ident"
)

const (
	// cacheBytes bounds the stored size of the rules in a cache. Their schedules need up to ten times as much memory.
	cacheBytes = 4 << 20
	// entryBytes is added to each entry's size, which bounds the number of entries.
	entryBytes = 64
)

// Cache holds schedules by the ID of their rules (metadata.BucketState.Lifecycle). Changed rules have a new ID, so an
// entry is never stale. When the cache is full, random entries make room. The zero value is ready.
type Cache struct {
	mu struct {
		sync.RWMutex
		entries map[ident.ID]*Cached
		bytes   int
	}
}

// Cached is a schedule, or the reason why the stored rules cannot be read.
type Cached struct {
	Schedule *Schedule
	Err      error
	bytes    int
}

// Get returns the entry for an ID, or nil.
func (c *Cache) Get(id ident.ID) *Cached {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.mu.entries[id]
}

// Load returns the entry for an ID, and makes it from the stored rules if there is none. day must be the same in all calls.
func (c *Cache) Load(id ident.ID, stored []byte, day time.Duration) *Cached {
	if e := c.Get(id); e != nil {
		return e
	}
	config, err := Decode(stored)
	e := &Cached{Err: err, bytes: len(stored) + entryBytes}
	if err == nil {
		e.Schedule = config.Schedule(day)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if first := c.mu.entries[id]; first != nil {
		return first
	}
	if c.mu.entries == nil {
		c.mu.entries = map[ident.ID]*Cached{}
	}
	c.mu.bytes += e.bytes
	for other, old := range c.mu.entries {
		if c.mu.bytes <= cacheBytes {
			break
		}
		delete(c.mu.entries, other)
		c.mu.bytes -= old.bytes
	}
	c.mu.entries[id] = e
	return e
}
