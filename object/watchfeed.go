package object

import (
	"context"
	"fmt"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	// watchLifetime is how long a subscriber outlives its last renewal. A watch survives a shorter
	// outage of the bucket's metadata group.
	watchLifetime = time.Minute
	watchRenewal  = 10 * time.Second

	watchPage = 256 // changes in one read
	// The pause between reads doubles while the bucket is quiet.
	minWatchPause = 25 * time.Millisecond
	maxWatchPause = 400 * time.Millisecond
)

// feed reads one bucket's change log for the node's watches. Its goroutine ends with the last of them.
type feed struct {
	e      *Engine
	bucket *cluster.Bucket
	at     metadata.CursorAdvance // belongs to run

	subscribed   chan struct{} // closed once the next two are set
	log          ChangeLog
	subscribeErr error

	woken chan struct{} // a watch has joined, left or taken a batch
	done  chan struct{} // closed when another feed may start
	mu    struct {
		sync.Mutex
		watches map[*Watch]bool // nil once the feed is ending
	}
}

func newFeed(e *Engine, b *cluster.Bucket) *feed {
	f := &feed{e: e, bucket: b, at: metadata.CursorAdvance{Name: fmt.Sprintf("node-%d", e.cfg.Node)},
		subscribed: make(chan struct{}), woken: make(chan struct{}, 1), done: make(chan struct{})}
	f.mu.watches = map[*Watch]bool{}
	return f
}

func (f *feed) run() {
	ctx := &bucketpin.Context{Context: f.e.ctx}
	bucketpin.Pin(ctx, f.bucket.Name, f.bucket.ID) // never follow the name to a new bucket
	var err error
	if f.at.ID, f.at.Position, err = f.e.RenewWatch(ctx, f.bucket.Name, f.at, watchLifetime); err == nil {
		f.log, err = f.e.ChangeLog(ctx, f.bucket.Name)
	}
	f.subscribeErr = err
	close(f.subscribed)
	if err == nil {
		err = f.follow(ctx)
	}
	f.end(err)
	if !f.at.ID.IsZero() {
		_, _, _ = f.e.RenewWatch(ctx, f.bucket.Name, f.at, 0) // or else it lapses
	}
	f.e.watches.mu.Lock()
	defer f.e.watches.mu.Unlock()
	delete(f.e.watches.mu.feeds, f.bucket.ID)
	close(f.done)
}

// follow reads the log until no watch is left, or returns the error that ends them all.
func (f *feed) follow(ctx context.Context) error {
	var pause time.Duration
	for renewed := time.Now(); ctx.Err() == nil; {
		watched, hungry := f.demand()
		if !watched {
			return nil
		}
		if time.Since(renewed) >= watchRenewal {
			if _, _, err := f.e.RenewWatch(ctx, f.bucket.Name, f.at, watchLifetime); err == nil {
				renewed = time.Now()
			}
		}
		if !hungry {
			retry.Wait(ctx, f.woken, time.Second)
			continue
		}
		changes, state, err := f.e.Changes(ctx, &f.log, f.at.Position, watchPage)
		if err == nil {
			if err := f.publish(changes, &state); err != nil {
				return err
			}
		} else if oerr.Is(err, oerr.NoSuchBucket) {
			return errWatchLapsed() // a deleted bucket answers for as long as it has a subscriber
		} else if time.Since(renewed) >= watchLifetime || oerr.Is(err, oerr.Corrupt) {
			return err
		}
		pause = retry.Next(pause, minWatchPause, maxWatchPause)
		if len(changes) > 0 {
			pause = minWatchPause
		}
		if f.at.Position >= state.End {
			retry.Pause(ctx, pause)
		}
	}
	return oerr.Errorf("object.watch", oerr.Closed, "the node is shutting down")
}

func errWatchLapsed() error {
	return oerr.Errorf("object.watch", oerr.Unavailable, "the node could not renew the watch for %s, so changes may have been missed", watchLifetime)
}

// publish hands one read of the log to the watches, unless changes before it are missing.
func (f *feed) publish(changes []metadata.Change, state *metadata.LogState) error {
	const op = "object.watch"
	// Without a subscriber nothing is logged, so positions alone would not show this gap.
	if s := state.Subscriber(metadata.SubscriberWatch, f.at.Name); s == nil || s.ID != f.at.ID {
		return errWatchLapsed()
	}
	if state.Trimmed > f.at.Position {
		return oerr.Errorf(op, oerr.Unavailable, "the bucket's change log overflowed, and %d changes were missed", state.Trimmed-f.at.Position)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for w := range f.mu.watches {
		if !w.offer(changes, f.e.watches.queued) {
			f.removeLocked(w, oerr.Errorf(op, oerr.Busy, "the client reads events too slowly: read faster, or narrow the filter"))
		}
	}
	f.at.Position += uint64(len(changes))
	if state.Deleted != 0 && f.at.Position == state.End {
		return oerr.Errorf(op, oerr.NoSuchBucket, "bucket %q was deleted", f.bucket.Name)
	}
	return nil
}

// demand reports whether there are watches, and whether one has an empty queue. Once it has found
// none, no more can join.
func (f *feed) demand() (watched, hungry bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for w := range f.mu.watches {
		watched, hungry = true, hungry || len(w.queue) == 0
	}
	if !watched {
		f.mu.watches = nil
	}
	return watched, hungry
}

func (f *feed) wake() {
	retry.Signal(f.woken)
}

// add reports false if the feed is ending.
func (f *feed) add(w *Watch) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.watches == nil {
		return false
	}
	f.mu.watches[w] = true
	f.wake()
	return true
}

func (f *feed) remove(w *Watch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeLocked(w, oerr.E("object.watch", oerr.Closed, nil))
	f.wake()
}

func (f *feed) removeLocked(w *Watch, why error) {
	if f.mu.watches[w] {
		delete(f.mu.watches, w)
		w.err = why
		close(w.queue)
	}
}

func (f *feed) end(why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for w := range f.mu.watches {
		f.removeLocked(w, why)
	}
	f.mu.watches = nil
}
