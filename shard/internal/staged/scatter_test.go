package staged_test

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/staged"
)

const queueDepth = 8

// scattered opens a stream to the destinations.
func scattered(t *testing.T, cfg staged.Config, destinations []shard.Destination) *staged.Stream {
	t.Helper()
	cfg.Guard, cfg.QueueDepth = clientwait.New(clientwait.Config{Began: time.Now()}), queueDepth
	s := staged.New(t.Context(), cfg)
	if err := s.Scatter(destinations); err != nil {
		t.Fatal(err)
	}
	return s
}

// singleBytes returns n destinations of one byte.
func singleBytes(n, stride uint64) (list []shard.Destination) {
	for i := range n {
		list = append(list, shard.Destination{Offset: i * stride, Length: 1})
	}
	return list
}

func scatterRandomly(t *testing.T, seed byte) {
	source := rand.NewChaCha8([32]byte{seed})
	rng := rand.New(source)
	var list []shard.Destination
	var window uint64
	for range 200 {
		d := shard.Destination{Offset: window + rng.Uint64N(2), Length: rng.Uint64N(1 << rng.IntN(18))}
		list, window = append(list, d), d.Offset+d.Length
	}
	rng.Shuffle(len(list)/2, func(i, j int) { list[i], list[j] = list[j], list[i] })
	var body []byte
	got, want := make([]byte, window), make([]byte, window)
	for _, d := range list {
		_, _ = source.Read(want[d.Offset:][:d.Length])
		body = append(body, want[d.Offset:][:d.Length]...)
	}

	pool, immediate := newPool(t), seed%2 == 0
	var executed []staged.Request
	link := func(_ context.Context, _ time.Time, batch []staged.Request) error {
		for _, r := range batch {
			if r.Buf == nil {
				r.Data = pool.Slot(r.Slot)[r.Start:][:r.Length]
			}
			copy(got[r.Offset:], r.Data)
		}
		executed = append(executed, batch...)
		return nil
	}
	s := scattered(t, staged.Config{Link: link, Pool: pool, Window: window, Chunk: 50_000, Immediate: immediate}, list)
	for rest := body; len(rest) > 0; { // Close returns any error
		n := min(len(rest), rng.IntN(700_000))
		if rng.IntN(3) == 0 {
			_, _ = s.Write(rest[:n])
		} else {
			_ = s.WriteFrom(new(shard.Buf), [][]byte{rest[:n/3], rest[n/3 : n]})
		}
		rest = rest[n:]
	}
	if err := s.Close(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("seed %d: %v, or wrong bytes", seed, err)
	}
	for i, r := range executed {
		last := immediate && i == len(executed)-1
		if last != (r.Op == verbs.OpWriteImm) || (last && int(r.Total) != len(body)) {
			t.Fatalf("seed %d: request %d of %d is %v with a total of %d", seed, i+1, len(executed), r.Op, r.Total)
		}
	}
}

func TestAScatteredBodyFillsOnlyItsDestinations(t *testing.T) {
	for seed := range byte(20) {
		synctest.Test(t, func(t *testing.T) { scatterRandomly(t, seed) })
	}
}

func TestSmallBodiesShareBatchesAndAdjacentOnesShareWrites(t *testing.T) {
	const bodies = 10 * queueDepth
	for stride, want := range map[uint64][2]int{1: {1, 1}, 2: {10, bodies}} {
		synctest.Test(t, func(t *testing.T) {
			var batches, writes int
			link := func(_ context.Context, _ time.Time, batch []staged.Request) error {
				batches, writes = batches+1, writes+len(batch)
				return nil
			}
			s := scattered(t, staged.Config{Link: link, Pool: newPool(t), Window: 1000, Chunk: chunk}, singleBytes(bodies, stride))
			for range bodies {
				_ = s.WriteFrom(new(shard.Buf), [][]byte{{1}})
			}
			if err := s.Close(); err != nil || [2]int{batches, writes} != want {
				t.Errorf("stride %d: %d batches with %d writes, %v; want %v", stride, batches, writes, err, want)
			}
		})
	}
}

func TestAScatteredStreamStaysInsideItsWindow(t *testing.T) {
	for _, d := range []shard.Destination{{Offset: 9, Length: 2}, {Offset: math.MaxUint64, Length: 2}, {Offset: 2, Length: math.MaxUint64}} {
		s := staged.New(t.Context(), staged.Config{Window: 10})
		if err := s.Scatter([]shard.Destination{{Length: 1}, d}); !errors.Is(err, staged.ErrWindow) {
			t.Errorf("%+v: %v", d, err)
		}
		s.Close()
	}
	s := scattered(t, staged.Config{Window: 10}, singleBytes(2, 2))
	defer s.Close()
	if _, err := s.Write(make([]byte, 3)); !errors.Is(err, staged.ErrWindow) {
		t.Errorf("more bytes than the destinations hold: %v", err)
	}
}

func TestEachScatteredBatchNeedsAPermit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &remote{pool: newPool(t), memory: make([]byte, 1000), delay: 2 * time.Second}
		s := scattered(t, staged.Config{Link: r.link, Pool: r.pool, Window: 1000, Chunk: chunk}, singleBytes(chunk, 2))
		_, _ = s.Write(make([]byte, chunk))
		if err := s.Close(); !errors.Is(err, clientwait.ErrLate) || len(r.executed) != 3*queueDepth {
			t.Errorf("%v after %d writes, expected posting to end after 5 s", err, len(r.executed))
		}
	})
}

func TestAStuckLinkKeepsOnlyTheSlotsOfItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := newPool(t)
		var kept staged.Quarantine
		defer kept.Release(pool)
		link := func(_ context.Context, _ time.Time, batch []staged.Request) error {
			<-time.After(time.Millisecond) // the other slots queue up meanwhile
			if batch[0].Offset < 2*chunk {
				return nil
			}
			kept.Add(batch)
			return staged.ErrStuck
		}
		s := scattered(t, staged.Config{Link: link, Pool: pool, Window: 1000, Chunk: chunk}, singleBytes(slots*chunk, 2))
		_, _ = s.Write(make([]byte, slots*chunk))
		err := s.Close()
		if all, free := pool.Bytes(); !errors.Is(err, staged.ErrStuck) || all-free != all/slots {
			t.Errorf("%v with %d of %d bytes free, expected one slot to be kept", err, free, all)
		}
	})
}
