package object

import (
	"context"
	"time"

	"objstore/internal/base/fair"
	"objstore/metadata"
)

// Most tests are in package object_test, because their harness imports this package. This file has
// the internals that they need.

const (
	EarlyQuotaBytes = earlyQuotaBytes
	ErrorTTL        = errorTTL
	MaxExpiring     = maxExpiring
	MaxLookupGap    = maxLookupGap
	MaxWatches      = maxWatches
	MaxWatchPause   = maxWatchPause
	MinStreamed     = minStreamed
	WatchLifetime   = watchLifetime
	WatchQueueBytes = watchQueueBytes
	WatchQueueLen   = watchQueueLen
	WatchRenewal    = watchRenewal
)

func (e *Engine) Config() *Config             { return &e.cfg }
func (e *Engine) Deps() *Deps                 { return &e.d }
func (e *Engine) LookupMemory() *fair.Pool    { return e.lookups }
func (e *Engine) SetWatchMemory(p *fair.Pool) { e.watches.queued = p }
func (w *Watch) Subscriber() string           { return w.feed.at.Name }

func NewExpiring(e *Engine, ttl time.Duration) *expiring[int, int] {
	return newExpiring[int, int](e, ttl)
}

func (c *expiring[K, V]) Get(ctx context.Context, key K, load func(context.Context) (V, error)) (V, error) {
	return c.get(ctx, key, load)
}

func (c *expiring[K, V]) Len() int { return len(c.mu.entries) }

func NewBatchLookup(e *Engine, memory fair.Lease) *batchLookup {
	return &batchLookup{e: e, memory: memory}
}

func (b *batchLookup) Keep(page []metadata.LookupResult) error { return b.keep(page) }
func (b *batchLookup) Close()                                  { b.close() }
