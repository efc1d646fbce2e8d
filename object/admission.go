package object

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// gate admits operations by the buffer memory they will need, before they take any of it: who has passed never waits
// for memory that a waiter holds (shard.Pool's deadlock rule).
type gate struct {
	size        int64
	heldPerFree int64        // see gatequeue.go; 0 sets no limit for a caller
	waiting     atomic.Int32 // operations in the queue; written under mu
	used        atomic.Int64 // bytes; written under mu
	cache       *windowCache // holds admitted memory that it gives up on demand; may be nil
	mu          struct {
		sync.Mutex
		held   map[string]int64 // bytes by user; no entry is zero
		heldBy map[string]int64 // the same by caller
		queues []*callerQueue   // none is empty; no more waiters than there are requests
	}
}

// newGate returns a gate of which one caller may hold everything.
func newGate(size int64) *gate { return newSharedGate(size, 0) }

func newSharedGate(size, heldPerFree int64) *gate {
	g := &gate{size: size, heldPerFree: heldPerFree}
	g.mu.held, g.mu.heldBy = map[string]int64{}, map[string]int64{}
	return g
}

// busy returns the admitted bytes that eviction cannot free.
func (g *gate) busy() int64 {
	if g.cache == nil {
		return g.used.Load()
	}
	return g.used.Load() - g.cache.idle.Load()
}

// acquire is acquireFree, but evicts cached windows if that helps.
func (g *gate) acquire(caller string, weight int64) bool {
	for !g.acquireFree(caller, weight) {
		if g.used.Load()+weight <= g.size || g.busy()+weight > g.size || !g.cache.evict() {
			return false
		}
	}
	return true
}

// acquireFree takes weight bytes if the caller need not wait for them.
func (g *gate) acquireFree(caller string, weight int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.acquireLocked(caller, weight)
}

func (g *gate) acquireLocked(caller string, weight int64) bool {
	if g.wantedFromLocked(caller) || !g.admitsLocked(caller, weight) {
		return false
	}
	g.addLocked(caller, weight)
	return true
}

// try admits weight bytes if the caller need not wait for them; nil otherwise.
func (g *gate) try(caller string, weight int64) *lease {
	if !g.acquire(caller, weight) {
		return nil
	}
	return newLease(g, caller, weight)
}

func newLease(g *gate, caller string, weight int64) *lease {
	l := &lease{gate: g, caller: caller, weight: weight}
	l.refs.Store(1)
	return l
}

// enter waits for weight bytes at most timeout: Busy then. A weight above the whole gate takes
// the whole gate.
func (g *gate) enter(ctx context.Context, weight int64, timeout time.Duration) (*lease, error) {
	weight = min(weight, g.size)
	caller := callerOf(ctx)
	w := g.join(caller, weight)
	if w == nil {
		return newLease(g, caller, weight), nil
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
		return newLease(g, caller, weight), nil
	case <-ctx.Done():
	case <-timer.C:
	}
	if !g.leave(w) {
		return newLease(g, caller, weight), nil // just in time
	}
	if ctx.Err() != nil {
		return nil, oerr.E("object.admit", oerr.KindOf(ctx.Err()), ctx.Err())
	}
	return nil, oerr.Errorf("object.admit", oerr.Busy, "no %d bytes of buffer memory within %s", weight, timeout)
}

// put gives weight bytes back.
func (g *gate) put(caller string, weight int64, forfeited bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.addLocked(caller, -weight)
	g.admitLocked(forfeited)
}

// lease is admitted memory, perhaps with its buffer. Whoever may still touch the memory holds a reference: a slow drive
// keeps it out of circulation, never gets it overwritten under its hands.
type lease struct {
	gate   *gate
	caller string
	weight int64
	refs   atomic.Int32
	buf    *shard.Buf
	under  *lease // a lease of another gate that ends with this one, or nil
	// forfeited says that it was taken from a client that came too slowly.
	forfeited atomic.Bool
}

func (l *lease) retain() { l.refs.Add(1) }

// resize changes the weight of a shared gate's lease that has one user and no buffer. It reports false if it would
// have to wait. It passes the queue, which may be waiting for this lease to end.
func (l *lease) resize(weight int64) bool {
	g := l.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	more := weight - l.weight
	if more > 0 && g.mu.held[userOf(l.caller)]+more > g.heldPerFree*(g.size-g.used.Load()-more) {
		return false
	}
	g.addLocked(l.caller, more)
	l.weight = weight
	g.admitLocked(false)
	return true
}

// transfer counts the lease towards another caller's share, whatever that one holds.
func (l *lease) transfer(caller string) {
	g := l.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	g.chargeLocked(l.caller, -l.weight)
	g.chargeLocked(caller, l.weight)
	l.caller = caller
	g.admitLocked(false)
}

func (l *lease) release() {
	if l.refs.Add(-1) > 0 {
		return
	}
	if l.buf != nil {
		l.buf.Release()
	}
	l.gate.put(l.caller, l.weight, l.forfeited.Load())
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
