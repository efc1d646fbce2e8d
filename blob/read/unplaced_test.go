package read

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestUnplacedCellsMergeInAnyOrder(t *testing.T) {
	q, src := newUnplaced(), &Source{}
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(100) {
		off := int64(i) * 10
		if i != 60 {
			q.push(Extent{Source: src, Off: off, N: 10, At: off + 7})
		}
	}
	other := Extent{Source: &Source{}, Off: 1000, N: 1, At: 1007}
	q.push(other)
	for _, want := range []Extent{{Source: src, N: 600, At: 7}, {Source: src, Off: 610, N: 390, At: 617}, other, {}} {
		if got, _ := q.pop(t.Context()); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestPlanningWaitsWhileTheQueueIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newUnplaced()
		var pushed atomic.Int64
		go func() {
			for range 2 * maxUnplaced {
				q.awaitRoom(t.Context())
				q.push(Extent{Source: &Source{}, N: 1, At: pushed.Add(1)})
			}
		}()
		for want := int64(maxUnplaced); want < maxUnplaced+2; want++ {
			synctest.Wait()
			if pushed.Load() != want {
				t.Errorf("%d extents were queued, want %d", pushed.Load(), want)
			}
			_, _ = q.pop(t.Context())
		}
	})
}
