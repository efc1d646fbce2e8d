package lifecycle

import (
	"sync"
	"time"

	"golang.org/x/time/rate"

	"objstore/internal/ident"
	"objstore/metadata"
)

const (
	minCacheBytes = 16 << 20

	// The memory of an entry, a rule and a tag, without their text.
	entryBytes, ruleBytes, tagBytes = 256, 184, 48

	// reloadRate limits ShouldLoad, in stored bytes per second. It takes under 1 % of a core.
	reloadRate = 256 << 10
	// maxEvicted is how many evicted entries a cache remembers.
	maxEvicted = 1 << 15
)

// Cache holds schedules by the ID of their rules (metadata.BucketState.Lifecycle). Changed rules
// have a new ID, so an entry is never stale. When the cache is full, random entries make room. The
// zero value is ready.
type Cache struct {
	// MaxBytes limits the schedules' memory, to no less than 16 MiB. Set it before the first call.
	MaxBytes int64

	decoding sync.Mutex // decoding takes several times the memory of its result
	mu       struct {
		sync.RWMutex
		entries map[ident.ID]*Cached
		bytes   int64
		evicted map[ident.ID]int // the size of the stored rules
		reloads *rate.Limiter
	}
}

// Cached is a schedule, or the reason why the stored rules cannot be read.
type Cached struct {
	Schedule    *Schedule
	Err         error
	bytes       int64
	storedBytes int
}

// Get returns the entry for an ID, or nil.
func (c *Cache) Get(id ident.ID) *Cached {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.mu.entries[id]
}

// ShouldLoad tells a caller that can do without the rules whether to fetch them after a miss.
//
// If the rules in use do not fit, nearly every request would decode a thousand rules, only to evict
// another bucket's. So evicted rules come back at a limited rate. New rules are always loaded.
func (c *Cache) ShouldLoad(id ident.ID, now time.Time) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	size, evicted := c.mu.evicted[id]
	return !evicted || c.mu.reloads.AllowN(now, size)
}

// Load returns the entry for an ID, and makes it from the stored rules if there is none. day must
// be the same in all calls.
func (c *Cache) Load(id ident.ID, stored []byte, day time.Duration) *Cached {
	if e := c.Get(id); e != nil {
		return e
	}
	c.decoding.Lock()
	defer c.decoding.Unlock()
	if e := c.Get(id); e != nil {
		return e
	}
	config, err := Decode(stored)
	e := &Cached{Err: err, bytes: entryBytes, storedBytes: len(stored)}
	if err == nil {
		e.Schedule = config.Schedule(day)
		e.bytes += config.memory()
	}
	c.insert(id, e)
	return e
}

func (c *Cache) insert(id ident.ID, e *Cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.entries == nil {
		c.mu.entries, c.mu.evicted = map[ident.ID]*Cached{}, map[ident.ID]int{}
		c.mu.reloads = rate.NewLimiter(reloadRate, 4*metadata.MaxLifecycle)
	}
	c.mu.bytes += e.bytes
	for other, old := range c.mu.entries {
		if c.mu.bytes <= max(c.MaxBytes, minCacheBytes) {
			break
		}
		if len(c.mu.evicted) == maxEvicted {
			clear(c.mu.evicted)
		}
		delete(c.mu.entries, other)
		c.mu.bytes -= old.bytes
		c.mu.evicted[other] = old.storedBytes
	}
	c.mu.entries[id] = e
	delete(c.mu.evicted, id)
}

// memory estimates the bytes that the configuration's schedule holds.
func (c *Config) memory() int64 {
	n := 0
	for i := range c.Rules {
		r := &c.Rules[i]
		n += ruleBytes + len(r.ID) + len(orZero(r.Prefix))
		for _, tag := range r.Tags {
			n += tagBytes + len(tag.Key) + len(tag.Value)
		}
	}
	return int64(n)
}
