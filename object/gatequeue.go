package object

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"objstore/internal/fair"
)

// A gate is shared among callers by the rule of fair.Pool: each may hold a multiple of what stays
// free. It is no fair.Pool because it also evicts cached windows and stalled clients for those who
// wait. The caller "" is the engine itself, and has no limit.
//
// One user's hosts can be callers of their own, inside the user's share. The RDMA transfers of a
// host that has become unreachable all stall at once, and its whole job usually has one user.
//
// Invariant: a request waits only behind those of callers that hold no more than its own.
const (
	buffersHeldPerFree = 7 // a lone user gets 7/8: buffers are throughput
	lookupsHeldPerFree = 3
	hostHeldPerFree    = 3
)

// hostMark encloses the host at the start of a caller's name. No user's name begins with it.
const hostMark = "\x00"

// callerOf names the caller of a request: its user, or one host of its user.
func callerOf(ctx context.Context) string {
	if host := fair.Host(ctx); host != "" {
		return hostMark + host + hostMark + fair.Caller(ctx)
	}
	return fair.Caller(ctx)
}

// userOf returns the user whose share a caller is part of.
func userOf(caller string) string {
	if rest, isHost := strings.CutPrefix(caller, hostMark); isHost {
		_, caller, _ = strings.Cut(rest, hostMark)
	}
	return caller
}

// callerQueue holds one caller's waiters in arrival order.
type callerQueue struct {
	caller  string
	waiters []*waiter
	last    bool // forfeited memory goes to the last waiter next, not to the first
}

type waiter struct {
	queue    *callerQueue
	weight   int64
	admitted chan struct{} // closed when it is
}

// admitsLocked reports whether weight more bytes are free, and within the caller's share. Any lease
// but a caller's first leaves room for another of its size.
func (g *gate) admitsLocked(caller string, weight int64) bool {
	if g.used.Load()+weight > g.size {
		return false
	}
	user, left := userOf(caller), g.size-g.busy()-weight
	within := func(held, perFree int64) bool {
		return held == 0 || g.heldPerFree == 0 || left >= weight && held+weight <= perFree*left
	}
	return within(g.mu.held[user], g.heldPerFree) && (user == caller || within(g.mu.heldBy[caller], hostHeldPerFree))
}

// addLocked admits weight bytes, or returns them if it is negative.
func (g *gate) addLocked(caller string, weight int64) {
	if g.used.Add(weight) < 0 {
		panic("object: more buffer memory came back than was admitted")
	}
	g.chargeLocked(caller, weight)
}

func (g *gate) chargeLocked(caller string, weight int64) {
	charge(g.mu.held, userOf(caller), weight)
	charge(g.mu.heldBy, caller, weight)
}

func charge(held map[string]int64, name string, weight int64) {
	if sum := held[name] + weight; sum > 0 && name != "" {
		held[name] = sum
	} else {
		delete(held, name)
	}
}

// compareLocked orders callers by what their users hold, and one user's by what they hold.
func (g *gate) compareLocked(a, b string) int {
	if userA, userB := userOf(a), userOf(b); userA != userB {
		return cmp.Compare(g.mu.held[userA], g.mu.held[userB])
	}
	return cmp.Compare(g.mu.heldBy[a], g.mu.heldBy[b])
}

// nextLocked returns the queue of the waiting caller that holds the least, or nil.
func (g *gate) nextLocked() (next *callerQueue) {
	for _, q := range g.mu.queues {
		if next == nil || g.compareLocked(q.caller, next.caller) < 0 {
			next = q
		}
	}
	return next
}

// wantedFrom reports whether the caller must give way to a waiter: one of its own, or of a caller
// that holds no more. A greedy user's waiters thus never evict another user's slow client.
func (g *gate) wantedFrom(caller string) bool {
	if g.waiting.Load() == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.wantedFromLocked(caller)
}

func (g *gate) wantedFromLocked(caller string) bool {
	next := g.nextLocked()
	return next != nil && (caller == "" || g.compareLocked(next.caller, caller) <= 0)
}

// join acquires weight bytes, and returns nil, or stands in the queue for them.
func (g *gate) join(caller string, weight int64) *waiter {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.acquireLocked(caller, weight) {
		return nil
	}
	i := slices.IndexFunc(g.mu.queues, func(q *callerQueue) bool { return q.caller == caller })
	if i < 0 {
		i = len(g.mu.queues)
		g.mu.queues = append(g.mu.queues, &callerQueue{caller: caller})
	}
	w := &waiter{g.mu.queues[i], weight, make(chan struct{})}
	w.queue.waiters = append(w.queue.waiters, w)
	g.waiting.Add(1)
	g.admitLocked(false) // the engine's own work is next at once
	return w
}

// leave takes w out of the queue; false when it was admitted before.
func (g *gate) leave(w *waiter) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(w.queue.waiters, w)
	if i < 0 {
		return false
	}
	g.removeLocked(w.queue, i)
	g.admitLocked(false) // those whom w was in the way of
	return true
}

// removeLocked removes a waiter. Its queue goes to the back, so that equal callers take turns.
func (g *gate) removeLocked(q *callerQueue, i int) {
	q.waiters = slices.Delete(q.waiters, i, i+1)
	g.waiting.Add(-1)
	g.mu.queues = slices.DeleteFunc(g.mu.queues, func(other *callerQueue) bool { return other == q })
	if len(q.waiters) > 0 {
		g.mu.queues = append(g.mu.queues, q)
	}
}

// admitLocked admits waiters until the next one has no room. Forfeited memory goes to a caller's
// first and last waiter in turn: clients stall in crowds, and a request that arrives after a crowd
// must not wait until all of it has been detected.
func (g *gate) admitLocked(forfeited bool) {
	for q := g.nextLocked(); q != nil; q = g.nextLocked() {
		i := 0
		if forfeited && q.last {
			i = len(q.waiters) - 1
		}
		w := q.waiters[i]
		if !g.admitsLocked(q.caller, w.weight) {
			return
		}
		if forfeited {
			q.last = !q.last
		}
		g.removeLocked(q, i)
		g.addLocked(q.caller, w.weight)
		close(w.admitted)
	}
}
