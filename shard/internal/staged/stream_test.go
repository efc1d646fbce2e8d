package staged_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard/dc"
	"objstore/shard/internal/staged"
)

const (
	chunk = 100 // bytes of a slot that the tests use
	slots = 4
)

func newPool(t *testing.T) *dc.Staging {
	t.Helper()
	pool, err := dc.NewStaging(slots * dc.SlotSize)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if all, free := pool.Bytes(); free != all {
			t.Errorf("%d of %d bytes of staging memory came back", free, all)
		}
		if err := pool.Close(); err != nil {
			t.Error(err)
		}
	})
	return pool
}

// remote is a client's memory behind a link on which a batch takes a fixed time.
type remote struct {
	pool     *dc.Staging
	memory   []byte
	delay    time.Duration
	executed []staged.Request
}

func (r *remote) link(ctx context.Context, postBy time.Time, batch []staged.Request) error {
	if err := staged.MayPost(ctx, postBy); err != nil {
		return err
	}
	<-time.After(r.delay)
	for _, req := range batch {
		local := r.pool.Slot(req.Slot)[:req.Length]
		if req.Op == verbs.OpRead {
			copy(local, r.memory[req.Offset:])
		} else {
			copy(r.memory[req.Offset:], local)
		}
	}
	r.executed = append(r.executed, batch...)
	return nil
}

func (r *remote) open(ctx context.Context, wait clientwait.Config, immediate bool) *staged.Stream {
	wait.Began = time.Now()
	return staged.New(ctx, staged.Config{Link: r.link, Pool: r.pool, Guard: clientwait.New(wait), Window: uint64(len(r.memory)), Chunk: chunk, Immediate: immediate})
}

// moveRandomly reads or writes a body in random steps. After its first step it needs an engine buffer, as a PUT does.
func moveRandomly(t *testing.T, seed uint64, pool *dc.Staging, engine chan struct{}) {
	rng := rand.New(rand.NewPCG(seed, 0))
	body := make([]byte, 1+rng.IntN(12*chunk))
	for i := range body {
		body[i] = byte(rng.Uint32())
	}
	got := make([]byte, len(body))
	r, local := &remote{pool: pool, memory: got, delay: time.Duration(rng.IntN(150)) * time.Millisecond}, body
	reads, immediate := seed%3 == 0, seed%3 == 1
	s := r.open(t.Context(), clientwait.Config{Timeout: time.Hour}, immediate)
	move := s.Write
	if reads {
		r.memory = body
		local = got
		move = s.Read
	}
	admit := sync.OnceFunc(func() { engine <- struct{}{} })
	for len(local) > 0 {
		n, err := move(local[:min(len(local), 1+rng.IntN(3*chunk))])
		admit()
		if err != nil {
			break // Close returns it
		}
		local = local[n:]
		<-time.After(time.Duration(rng.IntN(2)*rng.IntN(500)) * time.Millisecond)
	}
	<-engine
	if err := s.Close(); err != nil || !bytes.Equal(got, body) {
		t.Errorf("seed %d: %v, or wrong bytes", seed, err)
	}
	for i, req := range r.executed {
		last := immediate && i == len(r.executed)-1
		if last != (req.Op == verbs.OpWriteImm) || (last && int(req.Offset)+req.Length != len(body)) {
			t.Errorf("seed %d: request %d of %d is %+v", seed, i+1, len(r.executed), req)
		}
	}
}

func TestStreamsThatWaitForTheEngineDoNotStarveThoseItServes(t *testing.T) {
	for round := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			pool, engine := newPool(t), make(chan struct{}, 1+round)
			var wg sync.WaitGroup
			for i := range uint64(40) {
				wg.Go(func() { moveRandomly(t, round*100+i, pool, engine) })
			}
			wg.Wait()
		})
	}
}

func TestASmallBodyOvertakesLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, finished := newPool(t), make(chan int, 2*slots+1)
		write := func(n int) {
			s := (&remote{pool: pool, memory: make([]byte, n), delay: time.Millisecond}).open(t.Context(), clientwait.Config{}, false)
			_, err := s.Write(make([]byte, n))
			if err = errors.Join(err, s.Close()); err != nil {
				t.Error(err)
			}
			finished <- n
		}
		var wg sync.WaitGroup
		for range 2 * slots {
			wg.Go(func() { write(50 * chunk) })
		}
		synctest.Wait()
		write(1)
		wg.Wait()
		if first := <-finished; first != 1 {
			t.Errorf("a body of %d bytes finished first", first)
		}
	})
}

func TestWaitingForASlotIsBounded(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{0: dc.PostWindow, time.Hour: 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			pool, began := newPool(t), time.Now()
			for range slots {
				taken, _ := pool.Take(t.Context(), 1)
				t.Cleanup(func() { pool.Put(taken) })
			}
			s := (&remote{pool: pool, memory: []byte{1}}).open(t.Context(), clientwait.Config{Timeout: timeout}, false)
			_, err := io.ReadAll(s)
			if !staged.Overloaded(s.Close()) || !errors.Is(err, staged.ErrStaging) || time.Since(began) != want {
				t.Errorf("%v after %v, expected ErrStaging after %v", err, time.Since(began), want)
			}
		})
	}
}

type closedConnection struct{}

func (closedConnection) Check() error                { return io.ErrClosedPipe }
func (closedConnection) Probe(context.Context) error { return io.ErrClosedPipe }

func TestABodyThatMayBeTornIsNeverComplete(t *testing.T) {
	for name, c := range map[string]struct {
		wait  clientwait.Config
		delay time.Duration
	}{
		"the client hung up":     {wait: clientwait.Config{Connection: closedConnection{}}},
		"the node was suspended": {delay: clientwait.MinTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := (&remote{pool: newPool(t), memory: make([]byte, chunk), delay: c.delay}).open(t.Context(), c.wait, false)
			got, err := io.ReadAll(s)
			if s.Close() == nil || len(got) == chunk || !errors.Is(err, clientwait.ErrStopped) {
				t.Errorf("%s: read %d bytes, %v", name, len(got), err)
			}
		})
	}
}

type openConnection struct{}

func (openConnection) Check() error                { return nil }
func (openConnection) Probe(context.Context) error { return nil }

func TestAWriteStoppedByThePauseIsRepeatedAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := &remote{pool: newPool(t), memory: []byte{0}}, time.Now()
		guard := clientwait.New(clientwait.Config{Began: began, Connection: openConnection{}})
		guard.MarkDirect()
		congested := func(ctx context.Context, postBy time.Time, batch []staged.Request) error {
			if time.Since(began) < dc.KillAfter {
				<-ctx.Done()
				return clientwait.Stopped(ctx)
			}
			return r.link(ctx, postBy, batch)
		}
		s := staged.New(t.Context(), staged.Config{Link: congested, Pool: r.pool, Guard: guard, Window: 1, Chunk: chunk, Repeatable: true})
		<-time.After(6400 * time.Millisecond)
		_, err := s.Write([]byte{7})
		if err = errors.Join(err, s.Close()); err != nil || r.memory[0] != 7 || time.Since(began) != 12*time.Second {
			t.Errorf("%v after %v, memory %v", err, time.Since(began), r.memory)
		}
	})
}

func TestPausedGetsHoldNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := newPool(t)
		var wg sync.WaitGroup
		for range 2 {
			r := &remote{pool: pool, memory: make([]byte, 1000*chunk), delay: 30 * time.Millisecond}
			guard := clientwait.New(clientwait.Config{Began: time.Now(), Connection: openConnection{}})
			guard.MarkDirect()
			s := staged.New(t.Context(), staged.Config{Link: r.link, Pool: pool, Guard: guard, Window: 1000 * chunk, Chunk: chunk})
			wg.Go(func() {
				_, err := s.Write(make([]byte, 1000*chunk))
				if err = errors.Join(err, s.Close()); err != nil {
					t.Error(err)
				}
			})
		}
		<-time.After(9 * time.Second)
		if all, free := pool.Bytes(); free != all {
			t.Errorf("%d of %d bytes are free during the pause", free, all)
		}
		wg.Wait()
	})
}
