package iam

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	confirmInterval = time.Second
	readTimeout     = 5 * time.Second
)

// never is the confirmation time of a copy that has not been confirmed.
const never = math.MinInt64

// freshness tracks how recent this node's copy of group 0 is. Its times are offsets from origin on the monotonic clock.
type freshness struct {
	source cluster.Source
	origin time.Time
	// confirmed is the start of the last successful read. The copy has every change that was acknowledged before it.
	confirmed atomic.Int64
	failing   atomic.Bool // the last read failed
	mu        struct {
		sync.Mutex
		reading *read // nil unless a read is running
	}
}

// read is one read of group 0, shared by all who wait for it.
type read struct {
	start time.Duration
	done  chan struct{}
	err   error // valid after done is closed
}

func newFreshness(source cluster.Source) *freshness {
	f := &freshness{source: source, origin: time.Now()}
	f.confirmed.Store(never)
	return f
}

func (f *freshness) now() time.Duration { return time.Since(f.origin) }

// confirmedAfter reports whether a read that started after t has succeeded.
func (f *freshness) confirmedAfter(t time.Duration) bool { return f.confirmed.Load() > int64(t) }

// run reads group 0 at each full second of the wall clock. The leader contacts every node for each batch of reads, so reads
// that arrive together cost far less than reads that are spread out. A wrong clock affects only that cost.
func (f *freshness) run(ctx context.Context) {
	for {
		_ = f.confirm(ctx, f.now()) // a failure shows as age
		now := time.Now()
		if !retry.Pause(ctx, confirmInterval-now.Sub(now.Truncate(confirmInterval))) {
			return
		}
	}
}

// confirm returns once the copy has every change that was acknowledged before since. One read runs at a time, so a caller
// waits for at most two: one that started too early, and the next.
func (f *freshness) confirm(ctx context.Context, since time.Duration) error {
	for !f.confirmedAfter(since) {
		r, mine := f.join()
		if mine {
			return f.read(ctx, r)
		}
		select {
		case <-ctx.Done():
			return oerr.E("iam.confirm", oerr.Unavailable, ctx.Err())
		case <-r.done:
		}
		if r.err != nil {
			return r.err
		}
	}
	return nil
}

// join returns the running read, or a new one that the caller must run.
func (f *freshness) join() (r *read, mine bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if mine = f.mu.reading == nil; mine {
		f.mu.reading = &read{start: f.now(), done: make(chan struct{})}
	}
	return f.mu.reading, mine
}

// read runs r. If the caller goes away, r ends without a result and another waiter starts a new read.
func (f *freshness) read(ctx context.Context, r *read) error {
	bounded, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	_, err := f.source.Sync(bounded)
	if err == nil {
		f.confirmed.Store(int64(r.start))
	} else {
		err = oerr.E("iam.confirm", oerr.Unavailable, err)
	}
	if err == nil || ctx.Err() == nil {
		r.err = err
		f.failing.Store(err != nil)
	}
	f.mu.Lock()
	f.mu.reading = nil
	f.mu.Unlock()
	close(r.done)
	return err
}

// retrying reports whether the last read failed and the next is already running. Waiting for it is unlikely to help.
func (f *freshness) retrying() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failing.Load() && f.mu.reading != nil
}

// limiter bounds the requests that wait for a read of group 0.
type limiter chan struct{}

// confirm is freshness.confirm with a place in the limiter. It is Busy if there is none.
// A nil limiter has no bound.
func (a *Authority) confirm(ctx context.Context, places limiter, since time.Duration) error {
	if places == nil {
		return a.fresh.confirm(ctx, since)
	}
	select {
	case places <- struct{}{}:
		defer func() { <-places }()
		return a.fresh.confirm(ctx, since)
	default:
		return oerr.Errorf("iam.confirm", oerr.Busy, "more than %d requests are waiting for the configuration group (group 0)", cap(places))
	}
}

// Stale returns an Unavailable error if this node's copy of group 0 is older than MaxAge. It never blocks.
func (a *Authority) Stale() error {
	if a.cfg.MaxAge == 0 || a.fresh.confirmedAfter(a.fresh.now()-a.cfg.MaxAge) {
		return nil
	}
	return oerr.Errorf("iam.authorize", oerr.Unavailable,
		"this node has not confirmed its access keys and policies within OBJ_AUTH_MAX_AGE (%s): it must reach a majority of the configuration group (group 0)", a.cfg.MaxAge)
}

// refresh is Stale, but first reads group 0 if that may help, as it does right after a start. A caller that can do without
// the read does not repeat one that has failed.
func (a *Authority) refresh(ctx context.Context, dispensable bool) error {
	if err := a.Stale(); err == nil || a.fresh.retrying() || (dispensable && a.fresh.failing.Load()) {
		return err
	}
	_ = a.confirm(ctx, nil, a.fresh.now()-a.cfg.MaxAge) // Stale reports a failure
	return a.Stale()
}

// current returns the view as of the call.
func (a *Authority) current(ctx context.Context) (*cluster.View, error) {
	if err := a.confirm(ctx, nil, a.fresh.now()); err != nil {
		return nil, err
	}
	return a.cfg.Source.View(), nil
}
