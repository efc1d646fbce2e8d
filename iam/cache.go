package iam

import "sync"

// cache is a map that empties itself when its entries cost more than limit. It never decides whether an entry is still
// valid: callers compare the entry with the current view.
type cache[K comparable, V any] struct {
	limit int
	mu    struct {
		sync.RWMutex
		entries map[K]V
		cost    int // of all puts since the map was emptied
	}
}

func (c *cache[K, V]) get(key K) (V, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	value, ok := c.mu.entries[key]
	return value, ok
}

func (c *cache[K, V]) put(key K, value V, cost int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.entries == nil || c.mu.cost+cost > c.limit {
		c.mu.entries, c.mu.cost = map[K]V{}, 0
	}
	c.mu.entries[key] = value
	c.mu.cost += cost
}
