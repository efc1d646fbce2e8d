// Package retry has the waiting that loops and retries share. Every layer may import it.
package retry

import (
	"context"
	"math/rand/v2"
	"time"

	"objstore/internal/oerr"
)

const maxDoublings = 10

// Pause waits for d. It returns false, possibly sooner, if ctx has ended.
func Pause(ctx context.Context, d time.Duration) bool { return Wait(ctx, nil, d) }

// Wait waits for a signal, but no longer than d. It returns false, possibly sooner, if ctx has ended.
func Wait(ctx context.Context, signal <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-signal:
	case <-t.C:
	}
	return ctx.Err() == nil
}

// Signal wakes the goroutine that waits on ch, which must have room for one value. It does not block.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Backoff returns the pause after one or more consecutive failures. It starts at first and doubles,
// at most ten times, up to limit. It is then shortened at random by up to half, so that nodes that
// lost a peer together do not come back together.
func Backoff(failures int, first, limit time.Duration) time.Duration {
	d := min(first<<min(failures-1, maxDoublings), limit)
	return d/2 + rand.N(d/2+1)
}

// Transient reports whether a call that failed with err may succeed later.
func Transient(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.Unavailable, oerr.DeadlineExceeded, oerr.OutcomeUnknown, oerr.NotLeader, oerr.Busy:
		return true
	default:
		return false
	}
}
