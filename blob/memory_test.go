package blob

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/shard"
)

// newTestMemory has 14 MiB for any buffer, and 2 MiB for small ones.
func newTestMemory(t *testing.T) *Memory {
	pool := shard.NewPool(32 << 20)
	t.Cleanup(pool.Close)
	return NewMemory(pool, 16<<20, 2<<20)
}

// takeAll gets buffers of n bytes in a user's name for as long as that needs no waiting.
func takeAll(t *testing.T, m *Memory, user string, n int) (buffers []*Buffer) {
	ctx := &fair.Context{Context: t.Context(), Caller: user}
	for b := m.TryGet(ctx, n); b != nil; b = m.TryGet(ctx, n) {
		buffers = append(buffers, b)
	}
	return buffers
}

func releaseAll(buffers []*Buffer) {
	for _, b := range buffers {
		b.Release()
	}
}

func TestABufferIsAdmittedForWhatItTakesOfThePoolUntilItsLastReference(t *testing.T) {
	m := newTestMemory(t)
	all := m.Free()
	for _, n := range []int{1, 16<<10 + 1, 256 << 10, 545 << 10, 1 << 20, 1<<20 + 1, 3 << 20, 8 << 20} {
		b, err := m.Get(t.Context(), n, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		b.Retain()
		b.Release()
		if len(b.B) != n || b.Size != m.Pool.InUse() || b.Size != all-m.Free() {
			t.Errorf("%d bytes take %d of the pool, and %d are admitted", n, m.Pool.InUse(), all-m.Free())
		}
		b.Release()
		if m.Free() != all {
			t.Errorf("%d bytes stay admitted", all-m.Free())
		}
	}
}

func TestLargeBuffersWaitAndLeaveRoomForSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTestMemory(t)
		held := takeAll(t, m, "", 2<<20)
		if m.Small.Used() != 0 || !m.Scarce() || m.TryGetSpare(t.Context(), 1) != nil {
			t.Errorf("%d large buffers took the small share, or left spare memory", len(held))
		}
		if _, err := m.Get(t.Context(), 2<<20, time.Second); !oerr.Is(err, oerr.Busy) {
			t.Errorf("got %v, want Busy", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := m.Get(ctx, 2<<20, time.Hour); !oerr.Is(err, oerr.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
		time.AfterFunc(time.Minute, func() { releaseAll(held) })
		for _, c := range []struct {
			n    int
			wait time.Duration
		}{{SmallBuffer, 0}, {2 << 20, time.Minute}} {
			began := time.Now()
			b, err := m.Get(t.Context(), c.n, time.Hour)
			if err != nil || time.Since(began) != c.wait {
				t.Fatalf("%d bytes: %v after %s, want a buffer after %s", c.n, err, time.Since(began), c.wait)
			}
			b.Release()
		}
	})
}

func TestOneUserLeavesMemoryToAnother(t *testing.T) {
	m := newTestMemory(t)
	greedy, other := takeAll(t, m, "greedy", 256<<10), takeAll(t, m, "other", 256<<10)
	if len(greedy) < 40 || len(other) < 4 {
		t.Errorf("the users got %d and %d buffers", len(greedy), len(other))
	}
	releaseAll(slices.Concat(greedy, other))
}

func TestABufferLargerThanAShareTakesAllOfIt(t *testing.T) {
	m := newTestMemory(t)
	if m.TryGet(t.Context(), 16<<20) != nil {
		t.Error("TryGet exceeded the share")
	}
	b, err := m.Get(t.Context(), 16<<20, time.Second)
	if err != nil || m.Bulk.Used() != m.Bulk.Largest() {
		t.Fatalf("%v with %d bytes admitted", err, m.Bulk.Used())
	}
	b.Release()
	if _, err := m.Get(t.Context(), 16<<20+1, time.Second); err == nil || m.Bulk.Used() != 0 {
		t.Errorf("a buffer that no pool has: %v with %d bytes admitted", err, m.Bulk.Used())
	}
}
