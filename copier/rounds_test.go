package copier

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/base/retry"
)

// peakOfRound returns the most parts that a round has in flight. Each ends with err after a second.
func peakOfRound(t *testing.T, u *Uploads, parts int, err error) int64 {
	var inFlight atomic.Int64
	seen := make([]int64, parts)
	_, _ = u.round(t.Context(), partWork{done: make([]bool, parts), overLink: true, do: func(ctx context.Context, i int) error {
		seen[i] = inFlight.Add(1)
		defer inFlight.Add(-1)
		retry.Pause(ctx, time.Second)
		return err
	}})
	return slices.Max(seen)
}

func TestAnInterruptionHalvesThePartsInFlightUntilPartsArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := NewUploads(128)
		for _, want := range []int64{16, 8, 4, 2, 1, 1} {
			if got := peakOfRound(t, u, 16, io.ErrUnexpectedEOF); got != want {
				t.Fatalf("%d parts in flight, want %d", got, want)
			}
		}
		if got := peakOfRound(t, u, 600, nil); got != 128 {
			t.Errorf("recovered to %d parts", got)
		}
	})
}

func TestEachPartButOneBorrowsASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, free := range []int64{0, 20, 100} {
			u, slots := NewUploads(32), semaphore.NewWeighted(free)
			u.borrow = func() (func(), bool) { return func() { slots.Release(1) }, slots.TryAcquire(1) }
			for _, err := range []error{nil, io.ErrUnexpectedEOF} {
				if got := peakOfRound(t, u, 200, err); got != min(free+1, 32) {
					t.Errorf("%d parts in flight with %d free slots", got, free)
				}
			}
			if !slots.TryAcquire(free) {
				t.Error("a slot was not returned")
			}
		}
	})
}

func TestACopyOutlastsAnInterruptionOrLeavesItsUpload(t *testing.T) {
	for name, c := range map[string]struct {
		replicating, storeAnswers bool
		outage, within            time.Duration
		ends                      string
	}{
		"migrate, five minutes":     {false, false, 5 * time.Minute, 6 * time.Minute, "done"},
		"migrate, an hour":          {false, false, time.Hour, 6 * time.Minute, "resumable"},
		"migrate, a damaged object": {false, true, time.Hour, 30 * time.Second, "failed"},
		"replication, seconds":      {true, false, 5 * time.Second, 7 * time.Second, "done"},
		"replication, minutes":      {true, false, time.Minute, 11 * time.Second, "resumable"},
		"replication, a busy store": {true, true, time.Hour, 11 * time.Second, "resumable"},
	} {
		synctest.Test(t, func(t *testing.T) {
			tr, began := &Transfer{Dst: &Bucket{Store: &Store{replicating: c.replicating}}}, time.Now()
			request := func(works bool) error {
				if works || time.Since(began) > c.outage {
					return nil
				}
				return io.ErrUnexpectedEOF
			}
			err := tr.persist(t.Context(), func(context.Context) error { return request(c.storeAnswers) },
				func() (bool, error) { return false, request(false) })
			if (err == nil) != (c.ends == "done") || resumable(t.Context(), err) != (c.ends == "resumable") || time.Since(began) > c.within {
				t.Errorf("%s: %v after %s", name, err, time.Since(began))
			}
		})
	}
}
