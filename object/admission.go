package object

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// gate admits operations by the buffer memory they will need, before they take any of it: who has passed never waits
// for memory that a waiter holds (shard.Pool's deadlock rule).
type gate struct {
	size    int64
	waiting atomic.Int32 // operations in the queue; written under mu
	used    atomic.Int64 // bytes; written under mu
	cache   *windowCache // holds admitted memory that it gives up on demand; may be nil
	mu      struct {
		sync.Mutex
		queue []*waiter // who came first is first; no longer than there are requests
		last  bool      // whose turn it is when forfeited memory comes back: the last one's, or the first one's
	}
}

type waiter struct {
	weight   int64
	admitted chan struct{} // closed when it is
}

func newGate(size int64) *gate { return &gate{size: size} }

// busy returns the admitted bytes that eviction cannot free.
func (g *gate) busy() int64 {
	if g.cache == nil {
		return g.used.Load()
	}
	return g.used.Load() - g.cache.idle.Load()
}

// acquire takes weight bytes if they are free or can be evicted, and nobody waits.
func (g *gate) acquire(weight int64) bool {
	for !g.acquireFree(weight) {
		if g.busy()+weight > g.size || !g.cache.evict() {
			return false
		}
	}
	return true
}

// acquireFree takes weight bytes if they are free and nobody waits.
func (g *gate) acquireFree(weight int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.acquireLocked(weight)
}

func (g *gate) acquireLocked(weight int64) bool {
	if len(g.mu.queue) > 0 || g.used.Load()+weight > g.size {
		return false
	}
	g.used.Add(weight)
	return true
}

// join acquires weight bytes, and returns nil, or stands in the queue for them.
func (g *gate) join(weight int64) *waiter {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.acquireLocked(weight) {
		return nil
	}
	w := &waiter{weight, make(chan struct{})}
	g.mu.queue = append(g.mu.queue, w)
	g.waiting.Add(1)
	return w
}

// leave takes w out of the queue; false when it was admitted before.
func (g *gate) leave(w *waiter) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.mu.queue, w)
	if i < 0 {
		return false
	}
	g.removeLocked(i)
	g.admitLocked(false) // those whom w was in the way of
	return true
}

func (g *gate) removeLocked(i int) {
	g.mu.queue = slices.Delete(g.mu.queue, i, i+1)
	g.waiting.Add(-1)
}

// admitLocked admits who has room, first come first served. Memory that was forfeited goes to the first and the last in turn:
// clients that stall come in crowds, and who comes after a crowd must not wait until each of it has been found out.
func (g *gate) admitLocked(forfeited bool) {
	for len(g.mu.queue) > 0 {
		i := 0
		if forfeited && g.mu.last {
			i = len(g.mu.queue) - 1
		}
		w := g.mu.queue[i]
		if g.used.Load()+w.weight > g.size {
			return
		}
		if forfeited {
			g.mu.last = !g.mu.last
		}
		g.removeLocked(i)
		g.used.Add(w.weight)
		close(w.admitted)
	}
}

// try admits weight bytes if they are free and nobody waits; nil otherwise.
func (g *gate) try(weight int64) *lease {
	if !g.acquire(weight) {
		return nil
	}
	return newLease(g, weight)
}

func newLease(g *gate, weight int64) *lease {
	l := &lease{gate: g, weight: weight}
	l.refs.Store(1)
	return l
}

// enter waits for weight bytes at most timeout: Busy then. A weight above the whole gate takes
// the whole gate.
func (g *gate) enter(ctx context.Context, weight int64, timeout time.Duration) (*lease, error) {
	weight = min(weight, g.size)
	w := g.join(weight)
	if w == nil {
		return newLease(g, weight), nil
	}
	for g.waiting.Load() > 0 { // from now on the cache keeps no further window
		if !g.cache.evict() {
			break
		}
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-w.admitted:
		return newLease(g, weight), nil
	case <-ctx.Done():
	case <-timer.C:
	}
	if !g.leave(w) {
		return newLease(g, weight), nil // just in time
	}
	if ctx.Err() != nil {
		return nil, oerr.E("object.admit", oerr.KindOf(ctx.Err()), ctx.Err())
	}
	return nil, oerr.Errorf("object.admit", oerr.Busy, "no %d bytes of buffer memory within %s", weight, timeout)
}

// put gives weight bytes back.
func (g *gate) put(weight int64, forfeited bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.used.Add(-weight) < 0 {
		panic("object: more buffer memory came back than was admitted")
	}
	g.admitLocked(forfeited)
}

// lease is admitted memory, perhaps with its buffer. Whoever may still touch the memory holds a reference: a slow drive
// keeps it out of circulation, never gets it overwritten under its hands.
type lease struct {
	gate   *gate
	weight int64
	refs   atomic.Int32
	buf    *shard.Buf
	under  *lease // a lease of another gate that ends with this one, or nil
	// forfeited says that it was taken from a client that came too slowly.
	forfeited atomic.Bool
}

func (l *lease) retain() { l.refs.Add(1) }

// resize changes the weight of a lease that has one user and no buffer. It reports false if it would
// have to wait. It passes the queue, which may be waiting for this lease to end.
func (l *lease) resize(weight int64) bool {
	g := l.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.used.Load()+weight-l.weight > g.size {
		return false
	}
	g.used.Add(weight - l.weight)
	l.weight = weight
	g.admitLocked(false)
	return true
}

func (l *lease) release() {
	if l.refs.Add(-1) > 0 {
		return
	}
	if l.buf != nil {
		l.buf.Release()
	}
	l.gate.put(l.weight, l.forfeited.Load())
	if l.under != nil {
		l.under.release()
	}
}

// take admits and gets one buffer of n bytes.
func (e *Engine) take(ctx context.Context, g *gate, n int) (*lease, error) {
	l, err := g.enter(ctx, poolClass(n), e.cfg.AdmitTimeout)
	if err != nil {
		return nil, err
	}
	if l.buf, err = e.d.Pool.Get(ctx, n); err != nil {
		l.release()
		return nil, err
	}
	return l, nil
}

// poolClass returns what a buffer of n bytes counts for in a shard.Pool; a test holds it in step with the pool.
func poolClass(n int) int64 {
	for _, c := range [...]int64{16 << 10, 80 << 10, 288 << 10, 544 << 10} {
		if int64(n) <= c {
			return c
		}
	}
	c := int64(1 << 20)
	for c < int64(n) {
		c *= 2
	}
	return c
}
