package repair

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/shard"
	"objstore/shard/shardtest"
)

const noCap = math.MaxInt64

// meanStreams keeps a pacer busy with shards of several pieces. It returns the mean number of
// streams at work, and the most that were open.
func meanStreams(p *pacer) (mean float64, open int) {
	const run = 5 * time.Second
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(run, cancel)
	var worked atomic.Int64
	var mu sync.Mutex
	var now int
	count := func(n int) {
		mu.Lock()
		defer mu.Unlock()
		now += n
		open = max(open, now)
	}
	var wg sync.WaitGroup
	for i := range 2 * int(p.most) {
		piece := time.Duration(20+i%20) * time.Millisecond
		wg.Go(func() {
			for s, ok := p.acquire(ctx, 0); ok; s, ok = p.acquire(ctx, 0) {
				count(1)
				for n := 0; n < 3 && ctx.Err() == nil; n++ {
					time.Sleep(piece)
					worked.Add(int64(piece))
					s.charge(1<<20, 1<<20, 1)
					s.yield(ctx, callTimeout)
				}
				count(-1)
				s.release()
			}
		})
	}
	wg.Wait()
	return float64(worked.Load()) / float64(run), open
}

func TestBackgroundWorkGetsIdleHardwareOrAQuarter(t *testing.T) {
	for name, c := range map[string]struct {
		cores, streams int
		rate           int64
		load, want     float64
	}{
		"idle":               {64, 96, noCap, 0, 96},
		"a trickle":          {64, 96, noCap, 1, 96},
		"some load":          {64, 96, noCap, 8, 24},
		"full load":          {64, 96, noCap, 24, 8},
		"clients queue":      {64, 96, noCap, 60, 20},
		"a flood":            {64, 96, noCap, 5000, 24},
		"a small node":       {2, 16, noCap, 0.75, 0.25},
		"part of a stream":   {2, 16, noCap, 4.5, 1.5},
		"pacing is set to 0": {64, 96, 0, 24, 96},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPacer(Config{Concurrency: c.streams, MoveRate: c.rate}, func() float64 { return c.load })
			p.least = float64(c.cores) / coresPerStream
			if got, open := meanStreams(p); math.Abs(got/c.want-1) > 0.1 || float64(open) > math.Ceil(c.want) {
				t.Errorf("%s: %.2f streams worked and %d were open, want %v", name, got, open, c.want)
			}
		})
	}
}

func TestTheShardWithTheLeastParityLeftGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(Config{Concurrency: 1, MoveRate: noCap}, nil)
		first, _ := p.acquire(t.Context(), classIntact)
		var order []int32
		for _, class := range []int32{classIntact, 3, 0, 1} {
			go func() {
				s, _ := p.acquire(t.Context(), class)
				order = append(order, class)
				s.release()
			}()
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, ok := p.acquire(ctx, 0); ok {
			t.Fatal("a second stream started")
		}
		first.release()
		synctest.Wait()
		if !slices.Equal(order, []int32{0, 1, 3, classIntact}) {
			t.Errorf("the classes ran in the order %v", order)
		}
	})
}

func TestTheCapOfMovesHoldsUpNeitherACheckNorAnOpenWriterForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := newPacer(Config{Concurrency: 2, MoveRate: 1}, nil), time.Now()
		after := func(what string, want time.Duration) {
			if took := time.Since(began); took != want {
				t.Errorf("%s began after %s, want %s", what, took, want)
			}
		}
		move, _ := p.acquire(t.Context(), 0)
		move.charge(60, 60, 1)
		check, _ := p.acquireCheck(t.Context(), 1)
		after("the check", 0)
		check.release()
		move.yield(t.Context(), callTimeout)
		after("the next piece", callTimeout)
		move.release()
		p.acquire(t.Context(), 0)
		after("the next move", time.Minute)
	})
}

func TestStreamsThatWaitForMemoryDoNotHoldUpTheOneThatHasIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var load float64
		p := newPacer(Config{Concurrency: 4, MoveRate: noCap}, func() float64 { return load })
		var last *stream
		for range 4 {
			last, _ = p.acquire(t.Context(), 0)
		}
		load = 3
		began := time.Now()
		for range 10 {
			last.yield(t.Context(), callTimeout)
		}
		if took := time.Since(began); took != turnLife {
			t.Errorf("ten pieces waited for %s, want %s", took, turnLife)
		}
	})
}

func TestNoKindOfWorkStarvesOnALoadedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(Config{Concurrency: 16, MoveRate: noCap}, func() float64 { return 0.3 })
		p.least = 0.1
		ctx, cancel := context.WithTimeout(t.Context(), 160*7*time.Second)
		defer cancel()
		var checks, rebuilds, drains atomic.Int32
		var wg sync.WaitGroup
		work := func(kind workKind, patience time.Duration, count *atomic.Int32) {
			for ctx.Err() == nil {
				wait, cancel := context.WithTimeout(ctx, patience)
				if s, ok := p.start(wait, kind); ok {
					count.Add(1)
					time.Sleep(700 * time.Millisecond)
					s.charge(0, 1<<30, 1)
					s.release()
				}
				cancel()
			}
		}
		wg.Go(func() { work(workKind{class: 3}, time.Hour, &checks) })
		wg.Go(func() { work(workKind{class: 3, writes: true}, batchStartTime, &rebuilds) })
		wg.Go(func() { work(workKind{class: classIntact, writes: true}, batchStartTime, &drains) })
		wg.Wait()
		if checks.Load() < 70 || rebuilds.Load() < 70 || drains.Load() < 8 {
			t.Errorf("%d checks, %d rebuilds and %d drains, want about 75, 75 and 10", checks.Load(), rebuilds.Load(), drains.Load())
		}
	})
}

func TestClientsThatArriveDoNotStopTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var load float64
		p := newPacer(Config{Concurrency: 16, MoveRate: noCap}, func() float64 { return load })
		p.least = 0.25
		var streams [16]*stream
		for i := range streams {
			streams[i], _ = p.acquire(t.Context(), 0)
		}
		time.Sleep(maxPieceTime)
		load = 0.75
		for _, s := range streams {
			s.release()
		}
		if got, _ := meanStreams(p); got < 0.2 {
			t.Errorf("%.2f streams worked, want 0.25", got)
		}
	})
}

func TestAPauseEndsWithTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quiet := time.Now().Add(2 * time.Second)
		p := newPacer(Config{Concurrency: 16, MoveRate: noCap}, func() float64 {
			if time.Now().Before(quiet) {
				return 0.3
			}
			return 0
		})
		p.least = 0.1
		s, _ := p.acquire(t.Context(), 0)
		time.Sleep(time.Second)
		s.charge(0, 1<<30, 1)
		s.await(t.Context())
		if late := time.Since(quiet); late < 0 || late > 2*reviewEvery {
			t.Errorf("the pause ended %s after the load", late)
		}
	})
}

func TestMovesYieldToTheirOwnNodesLoadUntilItEnds(t *testing.T) {
	inMoveRig(t, rigOptions{rate: noCap}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("key", 100, small)
		r.load[2].Store(300)
		r.load[5].Store(300) // which leaves a tenth of the time
		r.nodes.Node(5).SetFault(shardtest.Delay(50*time.Millisecond, shardtest.OpCommit))
		r.drain(4, 5)
		pass(20 * time.Second)
		if n := r.shardsOn(5); n < 30 || n > 45 {
			t.Errorf("%d shards have moved, want about 40", n)
		}
		r.load[5].Store(0)
		r.within(3*time.Second, "the rest has moved", func() bool { return r.shardsOn(5) == 100 })
		r.clean()
	})
}

func TestRepairsKeepToTheOperatorsCap(t *testing.T) {
	inMoveRig(t, rigOptions{rate: small}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("key", 30, small)
		for key := range r.bodies {
			b := r.blob(key)
			i := slices.Index(r.View().PGs[b.PG].Drives, 3)
			if err := r.mem(b, i).Delete(context.Background(), []shard.Ref{r.ref(b, i)})[0]; err != nil {
				t.Fatal(err)
			}
			r.report(key, i)
		}
		if took := r.within(time.Minute, "all is repaired", r.repaired); took < 20*time.Second {
			t.Errorf("30 s of bytes took %s", took)
		}
	})
}

func TestOnlyANodeWithPartOfAStreamReadsFewerSourcesAtOnce(t *testing.T) {
	for load, want := range map[float64]int{0: 8, 0.75: 2, 3: 8} {
		p := newPacer(Config{Concurrency: 16, MoveRate: noCap}, func() float64 { return load })
		p.least = 0.25
		if got := min(p.readsAtOnce(8), 8); got != want {
			t.Errorf("load %v: %d reads, want %d", load, got, want)
		}
	}
}
