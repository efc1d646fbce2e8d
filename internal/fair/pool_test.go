package fair

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
)

// fill takes single units until the pool refuses.
func fill(p *Pool, caller string) (leases []Lease) {
	for {
		l, ok := p.TryAcquire(caller, 1)
		if !ok {
			return leases
		}
		leases = append(leases, l)
	}
}

// call is an Acquire in the background. Its fields may be read after synctest.Wait.
type call struct {
	caller string
	n      int64
	lease  Lease
	cancel func()
}

func start(t *testing.T, p *Pool, caller string, n int64) *call {
	ctx, cancel := context.WithCancel(t.Context())
	c := &call{caller: caller, n: n, cancel: cancel}
	go func() { c.lease, _ = p.Acquire(ctx, caller, n) }()
	synctest.Wait()
	return c
}

func TestGreedyCallersLeaveRoom(t *testing.T) {
	for capacity, shares := range map[int64][]int{
		0: {0}, 1: {1, 0}, 2: {1, 1, 0}, 4: {3, 1}, 32: {24, 6, 1, 1}, 512: {384, 96, 24, 6, 1, 1, 0},
	} {
		p := New(capacity)
		for i, want := range shares {
			if got := len(fill(p, fmt.Sprint(i))); got != want {
				t.Errorf("caller %d got %d of %d, want %d", i, got, capacity, want)
			}
		}
		if _, held := p.Busiest(); held != p.Largest() {
			t.Errorf("the busiest caller holds %d of %d, want %d", held, capacity, p.Largest())
		}
		if _, err := p.Acquire(t.Context(), "new", p.Largest()+1); !errors.Is(err, ErrTooLarge) {
			t.Errorf("more than a share of %d: %v", capacity, err)
		}
	}
}

func TestAGreedyCallersWaitersDelayNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(512)
		fill(p, "greedy")
		start(t, p, "greedy", p.Largest())
		if got := len(fill(p, "other")); got != 96 {
			t.Errorf("the other caller got %d, want 96", got)
		}
	})
}

func TestSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	for _, caller := range []string{"busy", "other"} {
		synctest.Test(t, func(t *testing.T) {
			p := New(512)
			small := fill(p, "busy")
			large := start(t, p, caller, p.Largest())
			for i := range small {
				small[i].Release()
				fill(p, "busy")
			}
			synctest.Wait()
			if large.lease.Size() == 0 {
				t.Errorf("%s still waits after every earlier lease has ended", caller)
			}
		})
	}
}

func TestALargeFirstLeaseLeavesTheReserveToSmallRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(512)
		fill(p, "greedy")
		if start(t, p, "large", 128).lease.Size() > 0 {
			t.Error("a first lease took everything that was left")
		}
		if got := len(fill(p, "other")); got != 96 {
			t.Errorf("beside the waiting lease, another caller got %d, want 96", got)
		}
	})
}

func TestWaitingCallersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(1)
		a1, a2, a3, b := start(t, p, "a", 1), start(t, p, "a", 1), start(t, p, "a", 1), start(t, p, "b", 1)
		for turn, c := range []*call{a1, a2, b, a3} {
			if synctest.Wait(); c.lease.Size() == 0 {
				t.Fatalf("turn %d did not go to %s", turn, c.caller)
			}
			c.lease.Release()
		}
	})
}

func TestAWaiterThatIsGrantedAsItLeavesLosesNoUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(1)
		holder, waiter := start(t, p, "a", 1), start(t, p, "b", 1)
		p.mu.Lock()
		waiter.cancel()
		p.addLocked(holder.caller, -1)
		p.grantLocked()
		p.mu.Unlock()
		if synctest.Wait(); p.Used() != waiter.lease.Size() {
			t.Errorf("the pool counts %d, and the waiter holds %d", p.Used(), waiter.lease.Size())
		}
	})
}

func TestAcquiringAllocatesNothing(t *testing.T) {
	p := New(8)
	if n := testing.AllocsPerRun(100, func() {
		l, _ := p.Acquire(t.Context(), "user", 1)
		l.Release()
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestRandomHistoriesKeepTheInvariants(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runHistory(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runHistory(t *testing.T, rng *rand.Rand) {
	p := New(1 + rng.Int64N(1<<rng.IntN(12)))
	var calls []*call
	for step := 0; step < 200 || len(calls) > 0; step++ {
		if step < 200 && (len(calls) == 0 || rng.IntN(2) == 0) {
			n := 1 + rng.Int64N(p.Largest())>>rng.IntN(8)
			calls = append(calls, start(t, p, fmt.Sprint(rng.IntN(4)), n))
		} else if i := rng.IntN(len(calls)); rng.IntN(4) == 0 {
			calls[i].lease.Shrink(1 + rng.Int64N(calls[i].n))
		} else {
			calls[i].cancel()
			synctest.Wait()
			calls[i].lease.Release()
			calls[i].lease.Release()
			calls = slices.Delete(calls, i, i+1)
		}
		synctest.Wait()
		checkInvariants(t, p, calls)
	}
	if len(p.mu.held) != 0 || len(p.mu.queues) != 0 {
		t.Fatalf("an idle pool remembers %v and %d queues", p.mu.held, len(p.mu.queues))
	}
}

func checkInvariants(t *testing.T, p *Pool, calls []*call) {
	var used int64
	held, next := map[string]int64{}, map[string]int64{}
	for _, c := range calls {
		n := c.lease.Size()
		used += n
		held[c.caller] += n
		switch {
		case held[c.caller] > p.Largest():
			t.Fatalf("one caller holds %d of %d", held[c.caller], p.capacity)
		case n > 0 && next[c.caller] > 0:
			t.Fatal("a request overtook an earlier one of its caller")
		case n == 0 && next[c.caller] == 0:
			next[c.caller] = c.n
		}
	}
	if used != p.Used() || used > p.capacity {
		t.Fatalf("leases hold %d of %d, and the pool counts %d", used, p.capacity, p.Used())
	}
	for caller, n := range next {
		if free := p.capacity - used; used == 0 || held[caller] == 0 && n <= free*3/4 {
			t.Fatalf("a first lease of %d waits although %d are free", n, free)
		}
	}
}
