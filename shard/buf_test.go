package shard

import (
	"context"
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
)

func get(t *testing.T, p *Pool, n int) *Buf {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	b, err := p.Get(ctx, n)
	if err != nil {
		t.Fatalf("Get(%d): %v", n, err)
	}
	return b
}

func address(b []byte) uintptr { return reflect.ValueOf(b).Pointer() }

// waiting polls until n Gets wait.
func waiting(t *testing.T, p *Pool, n int) {
	t.Helper()
	have := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.mu.waiters)
	}
	if !testwait.Within(10*time.Second, func() bool { return have() == n }) {
		t.Fatalf("%d Gets wait, expected %d", have(), n)
	}
}

func TestBuffersHaveTheLengthAskedForAndAreAligned(t *testing.T) {
	p := NewPool(64 << 20)
	defer p.Close()
	for _, n := range []int{0, 1, 4096, 16 << 10, 16<<10 + 1, 64 << 10, 1 << 20, 16 << 20} {
		b := get(t, p, n)
		if len(b.B) != n || cap(b.B) < n {
			t.Errorf("Get(%d): length %d, capacity %d", n, len(b.B), cap(b.B))
		}
		if len(b.mem)%Align != 0 || address(b.mem)%Align != 0 {
			t.Errorf("Get(%d): %d bytes at %x are not aligned", n, len(b.mem), address(b.mem))
		}
		b.Release()
	}
	for _, n := range []int{16<<20 + 1, 1 << 40} {
		if _, err := p.Get(context.Background(), n); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("Get(%d): %v", n, err)
		}
	}
	if _, err := NewPool(1<<20).Get(context.Background(), 2<<20); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("more than the whole budget: %v", err)
	}
}

func TestTheBudgetIsNeverExceeded(t *testing.T) {
	const budget = 4 << 20
	p := NewPool(budget)
	defer p.Close()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	var out atomic.Int64
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(g)))
			for range 300 {
				ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.IntN(2000))*time.Microsecond)
				b, err := p.Get(ctx, 1+rng.IntN(2<<20))
				cancel()
				if err != nil {
					if !oerr.Is(err, oerr.Busy) {
						t.Errorf("Get: %v", err)
					}
					continue
				}
				size := int64(len(b.mem))
				if now := out.Add(size); now > budget {
					t.Errorf("%d bytes are out, the budget is %d", now, budget)
				}
				b.B[0], b.B[len(b.B)-1] = 1, 1
				if rng.IntN(2) == 0 {
					b.Retain()
					b.Release()
				}
				p.mu.Lock()
				if sum := p.mu.out + p.mu.cached; sum > budget {
					t.Errorf("%d bytes are out or cached, the budget is %d", sum, budget)
				}
				p.mu.Unlock()
				out.Add(-size)
				b.Release()
			}
		})
	}
	wg.Wait()
	if p.InUse() != 0 {
		t.Errorf("%d bytes are in use at the end", p.InUse())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.cached > budget || len(p.mu.waiters) != 0 {
		t.Errorf("%d bytes cached, %d waiters", p.mu.cached, len(p.mu.waiters))
	}
}

func TestWaitersAreServedInOrderEvenWhenALaterOneWouldFit(t *testing.T) {
	p := NewPool(2 << 20)
	defer p.Close()
	first, second := get(t, p, 1<<20), get(t, p, 1<<20)
	order := make(chan string, 2)
	var wg sync.WaitGroup
	wg.Go(func() {
		b := get(t, p, 2<<20)
		order <- "large"
		b.Release()
	})
	waiting(t, p, 1)
	wg.Go(func() {
		b := get(t, p, 16<<10)
		order <- "small"
		b.Release()
	})
	waiting(t, p, 2)
	first.Release() // 1 MiB is free: enough for the small one, which has to wait all the same
	waiting(t, p, 2)
	second.Release()
	wg.Wait()
	if a, b := <-order, <-order; a != "large" || b != "small" {
		t.Errorf("served %s before %s", a, b)
	}
}

func TestACancelledWaiterIsBusyAndLetsTheNextPass(t *testing.T) {
	p := NewPool(2 << 20)
	defer p.Close()
	held := get(t, p, 1<<20)
	ctx, cancel := context.WithCancel(context.Background())
	large, small := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := p.Get(ctx, 2<<20)
		large <- err
	}()
	waiting(t, p, 1)
	go func() {
		b, err := p.Get(context.Background(), 1<<20)
		if err == nil {
			b.Release()
		}
		small <- err
	}()
	waiting(t, p, 2)
	cancel()
	if err := <-large; !oerr.Is(err, oerr.Busy) {
		t.Errorf("cancelled Get: %v, expected busy", err)
	}
	select {
	case err := <-small:
		if err != nil {
			t.Errorf("the one behind: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Error("the one behind a cancelled waiter was not served")
	}
	held.Release()
	if p.InUse() != 0 {
		t.Errorf("%d bytes are in use", p.InUse())
	}
}

func TestAPoolInARegionCutsItsBuffersFromItAndMapsWhatDoesNotFit(t *testing.T) {
	region, err := unix.Mmap(-1, 0, 8<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(region)
	p := NewPoolIn(region, 8<<20)
	defer p.Close()
	inside := func(b *Buf) bool {
		return address(b.mem) >= address(region) && address(b.mem)+uintptr(len(b.mem)) <= address(region)+uintptr(len(region))
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	var held []*Buf
	outside := 0
	for range 5000 {
		if p.InUse() < 6<<20 && rng.IntN(2) == 0 {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			b, err := p.Get(ctx, 1+rng.IntN(2<<20))
			cancel()
			if err != nil {
				t.Fatalf("Get: %v with %d bytes out", err, p.InUse())
			}
			if !inside(b) {
				outside++
			}
			for _, o := range held {
				if address(o.mem) < address(b.mem)+uintptr(len(b.mem)) && address(b.mem) < address(o.mem)+uintptr(len(o.mem)) {
					t.Fatal("two buffers share bytes")
				}
			}
			held = append(held, b)
		} else if len(held) > 0 {
			i := rng.IntN(len(held))
			held[i].Release()
			held = append(held[:i], held[i+1:]...)
		}
	}
	for _, b := range held {
		b.Release()
	}
	if p.Outside() != 0 || p.InUse() != 0 || len(p.mu.extents.free) != 1 || p.mu.extents.free[0] != (extent{0, 8 << 20}) {
		t.Errorf("at the end %d bytes are in use, %d outside, free are %v", p.InUse(), p.Outside(), p.mu.extents.free)
	}
	// Broken up on purpose: 1 MiB pieces, every other one back.
	for range 8 {
		held = append(held[:0:0], append(held, get(t, p, 1<<20))...)
	}
	held = held[len(held)-8:]
	for i := 0; i < 8; i += 2 {
		held[i].Release()
	}
	b := get(t, p, 2<<20)
	if inside(b) || p.Outside() != 2<<20 {
		t.Errorf("2 MiB where no 2 MiB are free: inside %v, %d bytes outside", inside(b), p.Outside())
	}
	b.Release()
	for i := 1; i < 8; i += 2 {
		held[i].Release()
	}
	b = get(t, p, 8<<20)
	if !inside(b) {
		t.Error("the whole region is free and was not used")
	}
	b.Release()
}

func TestReleasingOrRetainingTooOftenPanics(t *testing.T) {
	p := NewPool(1 << 20)
	defer p.Close()
	panics := func(what string, f func()) {
		t.Helper()
		defer func() {
			if recover() == nil {
				t.Errorf("%s did not panic", what)
			}
		}()
		f()
	}
	b := get(t, p, 4096)
	b.Retain()
	b.Release()
	b.Release()
	panics("release after the last reference", b.Release)
	c := get(t, p, 80<<10)
	c.Release()
	panics("retain after the last reference", c.Retain)
}

func TestAReferenceKeepsTheBufferOut(t *testing.T) {
	p := NewPool(1 << 20)
	defer p.Close()
	b := get(t, p, 1<<20)
	b.Retain()
	b.Release()
	if p.InUse() != 1<<20 {
		t.Errorf("%d bytes are in use with one reference left", p.InUse())
	}
	b.B = b.B[100:] // the pool does not depend on what became of B
	b.Release()
	again := get(t, p, 1<<20)
	if len(again.B) != 1<<20 {
		t.Errorf("a reused buffer has %d bytes", len(again.B))
	}
	again.Release()
}

func TestTheOwnerIsToldOnceWhenTheLastReferenceHasGone(t *testing.T) {
	p := NewPool(1 << 20)
	defer p.Close()
	b := get(t, p, 1<<20)
	told, out := 0, int64(-1)
	b.OnFree(func() { told++; out = p.InUse() })
	b.Retain()
	b.Release()
	if told != 0 {
		t.Error("told with one reference left")
	}
	b.Release()
	if told != 1 || out != 0 {
		t.Errorf("told %d times, with %d bytes in use", told, out)
	}
	get(t, p, 1<<20).Release() // the same memory, of somebody else
	if told != 1 {
		t.Error("told of another's buffer")
	}
}

func TestTrimKeepsWhatWasUsedSinceTheLast(t *testing.T) {
	p := NewPool(8 << 20)
	kept := func(want int64) {
		t.Helper()
		if p.mu.cached != want || len(p.mu.free[classOf(1<<20)]) != int(want>>20) {
			t.Errorf("%d bytes are kept in %d buffers, expected %d", p.mu.cached, len(p.mu.free[classOf(1<<20)]), want)
		}
	}
	var bufs []*Buf
	for range 4 {
		bufs = append(bufs, get(t, p, 1<<20))
	}
	p.Trim()
	for _, b := range bufs {
		b.Release()
	}
	p.Trim()
	kept(4 << 20)
	a, b := get(t, p, 1<<20), get(t, p, 1<<20)
	a.Release()
	b.Release()
	p.Trim()
	kept(2 << 20)
	get(t, p, 1<<20).Release()
	p.Trim()
	kept(1 << 20)
	p.Trim()
	kept(0)
	get(t, p, 1<<20).Release()
	p.Trim()
	p.Close()
	p.Trim()
	kept(0)
}

func TestCloseEndsWaitersAndLaterGets(t *testing.T) {
	p := NewPool(1 << 20)
	held := get(t, p, 1<<20)
	result := make(chan error, 1)
	go func() {
		_, err := p.Get(context.Background(), 4096)
		result <- err
	}()
	waiting(t, p, 1)
	p.Close()
	select {
	case err := <-result:
		if !oerr.Is(err, oerr.Closed) {
			t.Errorf("waiting Get: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("Close did not wake the waiter")
	}
	if _, err := p.Get(context.Background(), 4096); !oerr.Is(err, oerr.Closed) {
		t.Errorf("Get after Close: %v", err)
	}
	held.B[0] = 1 // still mapped
	held.Release()
	p.Close()
}
