package object

import (
	"context"
	"sync"
	"time"

	"objstore/internal/oerr"
)

const (
	maxExpiring = 16 << 10    // entries in one cache
	errorTTL    = time.Second // spares a failing service one call for each request
)

// expiring caches values that are slow to load. Concurrent callers share one load, which none of them
// can cancel. The invariant: a caller never gets a value whose load began more than ttl before its call.
type expiring[K comparable, V any] struct {
	e   *Engine
	ttl time.Duration
	mu  struct {
		sync.RWMutex
		entries map[K]*expiringEntry[V]
	}
}

type expiringEntry[V any] struct {
	expires time.Time     // under the cache's mutex
	done    chan struct{} // closed when value and err are set
	value   V
	err     error
}

func newExpiring[K comparable, V any](e *Engine, ttl time.Duration) *expiring[K, V] {
	c := &expiring[K, V]{e: e, ttl: ttl}
	c.mu.entries = map[K]*expiringEntry[V]{}
	return c
}

func (c *expiring[K, V]) get(ctx context.Context, key K, load func(context.Context) (V, error)) (value V, err error) {
	c.mu.RLock()
	entry := c.freshLocked(key)
	c.mu.RUnlock()
	if entry == nil {
		entry = c.start(ctx, key, load)
	}
	select {
	case <-entry.done:
		return entry.value, entry.err
	case <-ctx.Done():
		return value, oerr.Wrap("object.load", ctx.Err())
	}
}

func (c *expiring[K, V]) freshLocked(key K) *expiringEntry[V] {
	if entry := c.mu.entries[key]; entry != nil && time.Until(entry.expires) > 0 {
		return entry
	}
	return nil
}

func (c *expiring[K, V]) start(ctx context.Context, key K, load func(context.Context) (V, error)) *expiringEntry[V] {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.freshLocked(key); entry != nil {
		return entry
	}
	for victim := range c.mu.entries { // in random order
		if len(c.mu.entries) < maxExpiring {
			break
		}
		delete(c.mu.entries, victim)
	}
	entry := &expiringEntry[V]{expires: time.Now().Add(c.ttl), done: make(chan struct{})}
	c.mu.entries[key] = entry
	if !c.e.background(func() { c.fill(ctx, entry, load) }) {
		entry.err = oerr.E("object.load", oerr.Closed, nil)
		close(entry.done)
	}
	return entry
}

func (c *expiring[K, V]) fill(ctx context.Context, entry *expiringEntry[V], load func(context.Context) (V, error)) {
	defer close(entry.done)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*c.e.cfg.MetadataTimeout)
	defer cancel()
	defer context.AfterFunc(c.e.ctx, cancel)()
	if entry.value, entry.err = load(ctx); entry.err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		entry.expires = time.Now().Add(min(errorTTL, time.Until(entry.expires)))
	}
}
