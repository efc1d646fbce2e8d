package fair

import (
	"cmp"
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
		a1 := start(t, p, "a", 1)
		a2 := start(t, p, "a", 1)
		a3 := start(t, p, "a", 1)
		b := start(t, p, "b", 1)
		for turn, c := range []*call{a1, a2, b, a3} {
			synctest.Wait()
			if c.lease.Size() == 0 {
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
		p.addLocked(holder.lease.account, -1)
		p.grantLocked()
		p.mu.Unlock()
		synctest.Wait()
		if p.Used() != waiter.lease.Size() {
			t.Errorf("the pool counts %d, and the waiter holds %d", p.Used(), waiter.lease.Size())
		}
	})
}

func TestAcquiringAllocatesNothing(t *testing.T) {
	p := New(8)
	for _, caller := range []string{"user", Name("user", "host")} {
		if n := testing.AllocsPerRun(1000, func() {
			l, _ := p.Acquire(t.Context(), caller, 1)
			l.Release()
		}); n != 0 {
			t.Errorf("%q: %v allocations", caller, n)
		}
	}
}

func TestHostsDivideTheirUsersShare(t *testing.T) {
	for factor, shares := range map[int64][]int{3: {288, 72, 18, 4, 1, 1, 0}, 7: {392, 49, 6, 1, 0}} {
		p := NewWithFactor(512, factor)
		for host, want := range shares {
			if got := len(fill(p, Name("user", fmt.Sprint(host)))); got != want {
				t.Errorf("factor %d: host %d got %d, want %d", factor, host, got, want)
			}
		}
		if user, held := p.Busiest(); user != "user" || held != p.Largest() {
			t.Errorf("factor %d: %q holds %d, want the user with %d", factor, user, held, p.Largest())
		}
		if len(fill(p, Name("other", "0"))) == 0 {
			t.Errorf("factor %d: another user's host got nothing", factor)
		}
	}
}

func TestAContextNamesItsCaller(t *testing.T) {
	for host, want := range map[string]string{"": "user", "::1": Name("user", "::1")} {
		ctx, cancel := context.WithCancel(&Context{Context: t.Context(), Caller: "user", Host: host})
		cancel()
		if got := Of(ctx); got != want || User(got) != "user" {
			t.Errorf("host %q: caller %q of the user %q", host, got, User(got))
		}
	}
}

func TestALeaseGrowsPastTheQueueButNotPastItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(512)
		l, _ := p.TryAcquire("user", 100)
		start(t, p, "user", 300)
		if l.TryGrow(385) || !l.TryGrow(384) || !l.TryGrow(1) || l.Size() != 384 {
			t.Errorf("the lease has %d, want 384", l.Size())
		}
		l.Release()
		if l.TryGrow(1) || new(Lease).TryGrow(1) {
			t.Error("an empty lease has grown")
		}
	})
}

func TestOnlyAUserThatHoldsNoMoreWantsFromAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(512)
		fill(p, "greedy")
		fill(p, "modest")
		expect := func(fromGreedy, fromModest bool) {
			t.Helper()
			if p.WantedFrom(Name("greedy", "host")) != fromGreedy || p.WantedFrom("modest") != fromModest {
				t.Errorf("want %t from the greedy user and %t from the modest one", fromGreedy, fromModest)
			}
		}
		expect(false, false)
		start(t, p, "greedy", 1)
		expect(true, false)
		start(t, p, "new", 100)
		expect(true, true)
	})
}

func TestRandomHistoriesKeepTheInvariants(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runHistory(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runHistory(t *testing.T, rng *rand.Rand) {
	p := NewWithFactor(1+rng.Int64N(1<<rng.IntN(12)), 3+4*rng.Int64N(2))
	var calls []*call
	for step := 0; step < 200 || len(calls) > 0; step++ {
		if step < 200 && (len(calls) == 0 || rng.IntN(2) == 0) {
			caller := Name(fmt.Sprint(rng.IntN(4)), []string{"", "a", "b"}[rng.IntN(3)])
			calls = append(calls, start(t, p, caller, 1+rng.Int64N(p.Largest())>>rng.IntN(8)))
		} else {
			i := rng.IntN(len(calls))
			if rng.IntN(4) == 0 {
				calls[i].lease.Shrink(1 + rng.Int64N(calls[i].n))
			} else if rng.IntN(4) == 0 {
				calls[i].lease.TryGrow(rng.Int64N(2*p.capacity) >> rng.IntN(8))
			} else {
				calls[i].cancel()
				synctest.Wait()
				calls[i].lease.Release()
				calls[i].lease.Release()
				calls = slices.Delete(calls, i, i+1)
			}
		}
		synctest.Wait()
		checkInvariants(t, p, calls)
	}
	if len(p.mu.accounts) != 0 || len(p.mu.turns) != 0 {
		t.Fatalf("an idle pool remembers %d accounts and %d turns", len(p.mu.accounts), len(p.mu.turns))
	}
}

func checkInvariants(t *testing.T, p *Pool, calls []*call) {
	var used int64
	var waiting int
	held, next := map[string]int64{}, map[string]int64{} // by user; by caller
	for _, c := range calls {
		n := c.lease.Size()
		used += n
		held[User(c.caller)] += n
		switch {
		case held[User(c.caller)] > p.Largest():
			t.Fatalf("one user holds %d of %d", held[User(c.caller)], p.capacity)
		case n > 0 && next[c.caller] > 0:
			t.Fatal("a request overtook an earlier one of its caller")
		case n == 0:
			next[c.caller] = cmp.Or(next[c.caller], c.n)
			waiting++
		}
	}
	if used != p.Used() || used > p.capacity || waiting != p.Waiting() {
		t.Fatalf("leases hold %d of %d and %d wait, but the pool counts %d and %d",
			used, p.capacity, waiting, p.Used(), p.Waiting())
	}
	for caller, n := range next {
		if free := p.capacity - used; used == 0 || (held[User(caller)] == 0 && n <= free*3/4) {
			t.Fatalf("a first lease of %d waits although %d are free", n, free)
		}
		if !p.WantedFrom(caller) {
			t.Fatal("a waiter wants nothing from its own user")
		}
	}
}
