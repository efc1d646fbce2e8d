// Package retry has the waiting that loops and retries share. Every layer may import it.
package retry

import (
	"context"
	"math/rand/v2"
	"time"

	"objstore/internal/oerr"
)

const (
	maxDoublings = 10

	onceMorePause  = 200 * time.Millisecond // before jitter
	onceMoreWithin = 2 * time.Second
)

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

// Next returns the delay that follows previous in an exponential back-off: twice as long, but at
// least first and at most limit. A caller starts over by passing 0.
//
// The result is exact, which suits local polling and times that are promised. A retry that many
// nodes may make at once waits for Jitter of it.
func Next(previous, first, limit time.Duration) time.Duration {
	return min(max(2*previous, first), limit)
}

// Jitter shortens a delay at random by up to half, so that nodes that lost a peer together do not
// come back together.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

// Backoff combines Next and Jitter for callers that count consecutive failures, starting at 1. The
// delay doubles at most ten times.
func Backoff(failures int, first, limit time.Duration) time.Duration {
	var d time.Duration
	for range min(failures, 1+maxDoublings) {
		d = Next(d, first, limit)
	}
	return Jitter(d)
}

// OnceMore is for a call to another system that a client's request waits for. It repeats a call that
// has failed quickly, because current SDKs may spend all their attempts within 150 ms. It does not
// repeat a slow one, so a system that hangs costs one timeout.
func OnceMore[T any](ctx context.Context, mayPass func(error) bool, call func() (T, error)) (T, error) {
	began := time.Now()
	value, err := call()
	if err != nil && mayPass(err) && time.Since(began) < onceMoreWithin && Pause(ctx, Jitter(onceMorePause)) {
		return call()
	}
	return value, err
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
