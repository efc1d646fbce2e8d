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
// A fixed cap for each caller would still let two of them take everything. Here shares shrink
// geometrically instead, so several stalled callers together can exhaust a pool. A holder should
// therefore give back what it can before it waits for a client.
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
		accounts map[string]*account // by caller; none is idle
		turns    []*account          // those with waiters, least recently served first
	}
}

// account is what one caller holds and waits for. Every release looks at each waiting caller, and
// there can be thousands, so that must need no lookup by name.
type account struct {
	name    string
	user    *account  // the account itself, unless it is a host's
	hosts   int       // accounts whose user this is
	held    int64     // including what its hosts hold
	waiters list.List // of *waiter
}

var idleAccounts = sync.Pool{New: func() any { return new(account) }}

func (a *account) head() *waiter { return a.waiters.Front().Value.(*waiter) }

type waiter struct {
	n       int64
	granted chan struct{} // closed under Pool.mu
}

// New returns a pool of capacity units, of which a lone user can hold three quarters.
func New(capacity int64) *Pool { return NewWithFactor(capacity, defaultFactor) }

// NewWithFactor returns a pool of which a lone user can hold factor / (factor+1).
func NewWithFactor(capacity, factor int64) *Pool {
	p := &Pool{capacity: capacity, factor: factor}
	p.mu.accounts = map[string]*account{}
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
	var held int64
	if user := p.mu.accounts[User(caller)]; user != nil {
		held = user.held
	}
	return slices.ContainsFunc(p.mu.turns, func(a *account) bool { return a.user.held <= held })
}

// Busiest returns the user that holds the most, and how much.
func (p *Pool) Busiest() (caller string, held int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.mu.accounts {
		if a.user.held > held {
			caller, held = a.user.name, a.user.held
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
	a, w := p.openLocked(caller), &waiter{n: n, granted: make(chan struct{})}
	if a.waiters.Len() == 0 {
		p.mu.turns = append(p.mu.turns, a)
	}
	place := a.waiters.PushBack(w)
	p.waiting.Add(1)
	p.mu.Unlock()

	select {
	case <-w.granted:
	case <-ctx.Done():
		if p.withdraw(a, place) {
			return Lease{}, ctx.Err()
		}
	}
	return Lease{p, a, n}, nil
}

// withdraw removes a waiter. It reports false if the waiter has been granted meanwhile.
func (p *Pool) withdraw(a *account, place *list.Element) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-place.Value.(*waiter).granted:
		return false
	default:
	}
	a.waiters.Remove(place)
	p.waiting.Add(-1)
	if a.waiters.Len() == 0 {
		i := slices.Index(p.mu.turns, a)
		p.mu.turns = slices.Delete(p.mu.turns, i, i+1)
	}
	p.closeIfIdleLocked(a)
	p.grantLocked()
	return true
}

func (p *Pool) tryLocked(caller string, n int64) (Lease, bool) {
	if n <= 0 {
		return Lease{}, true
	}
	a := p.openLocked(caller)
	if a.waiters.Len() > 0 || n > p.Largest() || !p.admitsLocked(a, n, p.earmarkLocked()) {
		p.closeIfIdleLocked(a)
		return Lease{}, false
	}
	p.addLocked(a, n)
	return Lease{p, a, n}, true
}

func (p *Pool) openLocked(caller string) *account {
	a := p.mu.accounts[caller]
	if a == nil {
		a = idleAccounts.Get().(*account)
		a.name, a.user = caller, a
		p.mu.accounts[caller] = a
		if user := User(caller); user != caller {
			a.user = p.openLocked(user)
			a.user.hosts++
		}
	}
	return a
}

func (p *Pool) closeIfIdleLocked(a *account) {
	if a.held > 0 || a.hosts > 0 || a.waiters.Len() > 0 {
		return
	}
	if a.user != a {
		a.user.hosts--
		p.closeIfIdleLocked(a.user)
	}
	delete(p.mu.accounts, a.name)
	idleAccounts.Put(a)
}

// earmarkLocked is the size of the first lease that has waited longest, or zero.
func (p *Pool) earmarkLocked() int64 {
	for _, a := range p.mu.turns {
		if a.user.held == 0 {
			return a.head().n
		}
	}
	return 0
}

func (p *Pool) admitsLocked(a *account, n, earmark int64) bool {
	left, reserve := p.capacity-p.Used()-n, max(1, p.capacity/reserveParts)
	switch {
	case left < 0:
		return false
	case a.user.held == 0:
		return n == 1 || left >= reserve || n <= p.factor*left
	}
	spare := p.factor*max(left-earmark, min(left, reserve)) - (a.user.held + n)
	if a.user == a || a.held == 0 {
		return spare >= 0
	}
	// Each further unit also lowers the user's limit, so spare / (factor+1) are left to its hosts.
	return (a.held+n)*(p.factor+1) <= p.factor*spare
}

func (p *Pool) addLocked(a *account, n int64) {
	p.used.Add(n)
	a.held += n
	if a.user != a {
		a.user.held += n
	}
}

// grantLocked serves the callers in turn until no waiter is admitted.
func (p *Pool) grantLocked() {
	for p.Used() < p.capacity {
		earmark := p.earmarkLocked()
		i := slices.IndexFunc(p.mu.turns, func(a *account) bool {
			return p.admitsLocked(a, a.head().n, earmark)
		})
		if i < 0 {
			return
		}
		a := p.mu.turns[i]
		w := a.waiters.Remove(a.waiters.Front()).(*waiter)
		p.waiting.Add(-1)
		p.addLocked(a, w.n)
		close(w.granted)
		p.mu.turns = slices.Delete(p.mu.turns, i, i+1)
		if a.waiters.Len() > 0 {
			p.mu.turns = append(p.mu.turns, a)
		}
	}
}

// Lease holds units of a Pool. The zero value holds nothing. Release only one copy of a Lease.
type Lease struct {
	pool    *Pool
	account *account // valid only while n is above zero
	n       int64
}

// Size is how many units the lease holds.
func (l *Lease) Size() int64 { return l.n }

// TryGrow raises a lease to the given number of units, if the caller's share allows. It passes the
// queue, which may be waiting for this lease to end. An empty lease cannot grow.
func (l *Lease) TryGrow(to int64) bool {
	if to <= l.n || l.n == 0 {
		return to <= l.n
	}
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.admitsLocked(l.account, to-l.n, 0) {
		return false
	}
	p.addLocked(l.account, to-l.n)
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
	p.addLocked(l.account, to-l.n)
	l.n = to
	p.closeIfIdleLocked(l.account)
	p.grantLocked()
}
