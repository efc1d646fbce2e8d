// Package fair shares a fixed number of slots or bytes among callers, so that a few greedy callers
// always leave room for the others. A Pool is safe for concurrent use; a Lease is not.
package fair

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	defaultFactor = 3
	reserveParts  = 16 // the reserve is one such part of the capacity
)

// ErrTooLarge reports a request for more than Pool.Largest.
var ErrTooLarge = errors.New("more than one caller's share of the pool")

// Pool lends units of a resource. In a first-come pool, one caller's stalled requests take every
// unit. Fixed shares waste the pool on absent callers. Pool uses the dynamic threshold of switch
// buffers instead: a caller may hold a multiple, the factor, of what then stays free. With a
// factor of three and 512 slots, one greedy caller gets 384, a second 96 and a third 24. Callers
// that keep releasing approach equal shares.
//
// A caller is a user, or one host of a user (see Name). A user's hosts divide that user's share by
// the same rule.
//
// A caller's first lease, taken while it holds nothing, is special, so that large requests do not
// starve. It need only leave the reserve free, and a single unit need leave nothing. While a first
// lease waits, callers that already hold something treat it as granted, down to the reserve.
//
// Each caller's requests are granted in arrival order. The waiters of a caller that holds
// something never delay another caller, and no waiter delays another caller's first lease.
type Pool struct {
	capacity, factor int64
	used             atomic.Int64 // written under mu
	waiting          atomic.Int64 // the same
	mu               struct {
		sync.Mutex
		held   map[string]int64 // by user, and also by host; no entry is zero
		queues []*queue         // least recently served first; none is empty
	}
}

// queue holds one caller's waiters.
type queue struct {
	caller  string
	waiters list.List // of *waiter
}

func (q *queue) head() *waiter { return q.waiters.Front().Value.(*waiter) }

type waiter struct {
	n       int64
	granted chan struct{} // closed under Pool.mu
}

// New returns a pool of capacity units, of which a lone user can hold three quarters.
func New(capacity int64) *Pool { return NewWithFactor(capacity, defaultFactor) }

// NewWithFactor returns a pool of which a lone user can hold factor / (factor+1).
func NewWithFactor(capacity, factor int64) *Pool {
	p := &Pool{capacity: capacity, factor: factor}
	p.mu.held = map[string]int64{}
	return p
}

// Capacity is how many units the pool has.
func (p *Pool) Capacity() int64 { return p.capacity }

// Largest is the most that one user can hold.
func (p *Pool) Largest() int64 {
	return max(min(1, p.capacity), p.capacity*p.factor/(p.factor+1))
}

// Used is how much all callers hold.
func (p *Pool) Used() int64 { return p.used.Load() }

// Waiting is how many calls of Acquire are in the queue.
func (p *Pool) Waiting() int { return int(p.waiting.Load()) }

// WantedFrom reports whether a user waits who holds no more than the caller's user. That includes
// the same user. So the waiters of a greedy user never make a modest one give way.
func (p *Pool) WantedFrom(caller string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.mu.queues, func(q *queue) bool {
		return p.mu.held[userOf(q.caller)] <= p.mu.held[userOf(caller)]
	})
}

// Busiest returns the user that holds the most, and how much.
func (p *Pool) Busiest() (caller string, held int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c, n := range p.mu.held {
		if n > held && c == userOf(c) {
			caller, held = c, n
		}
	}
	return caller, held
}

// TryAcquire takes n units if that needs no waiting. A request for nothing always succeeds.
func (p *Pool) TryAcquire(caller string, n int64) (Lease, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tryLocked(caller, n)
}

// Acquire waits for n units. It fails with ErrTooLarge, or with the error of ctx. Requests that
// hold one lease and wait for another can block each other until ctx ends.
func (p *Pool) Acquire(ctx context.Context, caller string, n int64) (Lease, error) {
	if n > p.Largest() {
		return Lease{}, ErrTooLarge
	}
	p.mu.Lock()
	if lease, ok := p.tryLocked(caller, n); ok {
		p.mu.Unlock()
		return lease, nil
	}
	q := p.queueLocked(caller)
	if q == nil {
		q = &queue{caller: caller}
		p.mu.queues = append(p.mu.queues, q)
	}
	w := &waiter{n: n, granted: make(chan struct{})}
	place := q.waiters.PushBack(w)
	p.waiting.Add(1)
	p.mu.Unlock()

	select {
	case <-w.granted:
	case <-ctx.Done():
		if p.withdraw(q, place) {
			return Lease{}, ctx.Err()
		}
	}
	return Lease{p, caller, n}, nil
}

// withdraw removes a waiter. It reports false if the waiter has been granted meanwhile.
func (p *Pool) withdraw(q *queue, place *list.Element) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-place.Value.(*waiter).granted:
		return false
	default:
	}
	q.waiters.Remove(place)
	p.waiting.Add(-1)
	if q.waiters.Len() == 0 {
		p.mu.queues = slices.DeleteFunc(p.mu.queues, func(other *queue) bool { return other == q })
	}
	p.grantLocked()
	return true
}

func (p *Pool) tryLocked(caller string, n int64) (Lease, bool) {
	if n <= 0 {
		return Lease{}, true
	}
	if p.queueLocked(caller) != nil || !p.admitsLocked(caller, n, p.earmarkLocked()) {
		return Lease{}, false
	}
	p.addLocked(caller, n)
	return Lease{p, caller, n}, true
}

func (p *Pool) queueLocked(caller string) *queue {
	for _, q := range p.mu.queues {
		if q.caller == caller {
			return q
		}
	}
	return nil
}

// earmarkLocked is the size of the first lease that has waited longest, or zero.
func (p *Pool) earmarkLocked() int64 {
	for _, q := range p.mu.queues {
		if p.mu.held[userOf(q.caller)] == 0 {
			return q.head().n
		}
	}
	return 0
}

func (p *Pool) admitsLocked(caller string, n, earmark int64) bool {
	user := userOf(caller)
	held, left := p.mu.held[user], p.capacity-p.Used()-n
	reserve := max(1, p.capacity/reserveParts)
	switch {
	case left < 0 || n > p.Largest():
		return false
	case held == 0:
		return n == 1 || left >= reserve || n <= p.factor*left
	}
	spare := p.factor*max(left-earmark, min(left, reserve)) - (held + n)
	if user == caller || p.mu.held[caller] == 0 {
		return spare >= 0
	}
	// Each further unit also lowers the user's limit, so spare / (factor+1) are left to its hosts.
	return p.mu.held[caller]+n <= p.factor*spare/(p.factor+1)
}

func (p *Pool) addLocked(caller string, n int64) {
	p.used.Add(n)
	for name := caller; ; name = userOf(name) {
		if held := p.mu.held[name] + n; held > 0 {
			p.mu.held[name] = held
		} else {
			delete(p.mu.held, name)
		}
		if name == userOf(name) {
			return
		}
	}
}

// grantLocked serves the callers in turn until no waiter is admitted.
func (p *Pool) grantLocked() {
	for p.Used() < p.capacity {
		earmark := p.earmarkLocked()
		i := slices.IndexFunc(p.mu.queues, func(q *queue) bool {
			return p.admitsLocked(q.caller, q.head().n, earmark)
		})
		if i < 0 {
			return
		}
		q := p.mu.queues[i]
		w := q.waiters.Remove(q.waiters.Front()).(*waiter)
		p.waiting.Add(-1)
		p.addLocked(q.caller, w.n)
		close(w.granted)
		p.mu.queues = slices.Delete(p.mu.queues, i, i+1)
		if q.waiters.Len() > 0 {
			p.mu.queues = append(p.mu.queues, q)
		}
	}
}

// Lease holds units of a Pool. The zero value holds nothing. Release only one copy of a Lease.
type Lease struct {
	pool   *Pool
	caller string
	n      int64
}

// Size is how many units the lease holds.
func (l *Lease) Size() int64 { return l.n }

// TryGrow raises a lease that holds something to the given number of units, if the caller's share
// allows. It passes the queue, which may be waiting for this lease to end.
func (l *Lease) TryGrow(to int64) bool {
	if to <= l.n {
		return true
	}
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.admitsLocked(l.caller, to-l.n, 0) {
		return false
	}
	p.addLocked(l.caller, to-l.n)
	l.n = to
	return true
}

// Release returns all units. It may be called again.
func (l *Lease) Release() { l.Shrink(0) }

// Shrink keeps at most the given number of units, and returns the rest.
func (l *Lease) Shrink(to int64) {
	to = max(to, 0)
	if to >= l.n {
		return
	}
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(l.caller, to-l.n)
	l.n = to
	p.grantLocked()
}
