package object

import (
	"context"
	"slices"
	"sync"

	"objstore/cluster"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Limits of the watches on one node. One caller gets at most half of the first two.
const (
	maxWatches      = 512
	watchQueueBytes = 16 << 20
	watchQueueLen   = 256 // batches that wait for one watch

	changeBytes = 400 // the heap that a queued change takes besides its key
)

// watches are the clients of one node that follow the changes of buckets.
//
// However many clients watch a bucket, the node has one subscriber in its change log, and one feed
// that reads it. The feed keeps pace with its fastest watch, so a burst of writes waits in the log,
// not in memory. Slower watches queue, and one whose queue is full is ended: it cannot delay others.
//
// Invariant: a watch receives every matching change since it began, in order, until it ends with
// an error. It never skips one.
type watches struct {
	places, queued *fair.Pool
	mu             struct {
		sync.Mutex
		feeds map[ident.ID]*feed // by bucket
	}
}

func newWatches() *watches {
	s := &watches{places: fair.NewWithFactor(maxWatches, 1), queued: fair.NewWithFactor(watchQueueBytes, 1)}
	s.mu.feeds = map[ident.ID]*feed{}
	return s
}

// Watch is one client's view of a bucket's changes. It is not safe for concurrent use.
type Watch struct {
	Bucket       *cluster.Bucket
	RecoveryTime int64 // see ChangeLog

	feed   *feed
	caller string
	place  fair.Lease
	match  func(*metadata.Change) bool
	after  uint64          // the end of the log when the watch began
	queue  chan watchBatch // closed when the watch leaves its feed
	err    error           // why; set before that
}

type watchBatch struct {
	changes []metadata.Change
	lease   fair.Lease
}

// Watch follows the matching changes that are committed after it returns. It is Busy if the caller
// has its share of the node's watches. match must not block. The watch must be closed.
func (e *Engine) Watch(ctx context.Context, bucket string, match func(*metadata.Change) bool) (*Watch, error) {
	const op = "object.watch"
	b, err := e.bucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	caller := fair.Of(ctx)
	place, ok := e.watches.places.TryAcquire(caller, 1)
	if !ok {
		return nil, oerr.Errorf(op, oerr.Busy, "the user has its share of this node's %d watches: end one, or use another node", maxWatches)
	}
	w := &Watch{Bucket: b, caller: caller, place: place, match: match, queue: make(chan watchBatch, watchQueueLen)}
	if err := e.beginWatch(ctx, w); err != nil {
		w.Close()
		return nil, oerr.Wrap(op, err)
	}
	return w, nil
}

func (e *Engine) beginWatch(ctx context.Context, w *Watch) error {
	for !e.joinFeed(w) { // the previous feed is still removing the node's subscriber
		if err := awaitClosed(ctx, w.feed.done); err != nil {
			return err
		}
	}
	f := w.feed
	if err := awaitClosed(ctx, f.subscribed); err != nil {
		return err
	}
	if f.subscribeErr != nil {
		return f.subscribeErr
	}
	_, state, err := e.Changes(ctx, &f.log, 0, 1) // the feed may still be reading earlier changes
	w.after, w.RecoveryTime = state.End, f.log.RecoveryTime
	return err
}

func awaitClosed(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// joinFeed sets w.feed, which it starts if need be. It reports false if that feed is ending.
func (e *Engine) joinFeed(w *Watch) bool {
	mu := &e.watches.mu
	mu.Lock()
	defer mu.Unlock()
	if w.feed = mu.feeds[w.Bucket.ID]; w.feed != nil {
		return w.feed.add(w)
	}
	w.feed = newFeed(e, w.Bucket)
	w.feed.add(w)
	if e.background(w.feed.run) {
		mu.feeds[w.Bucket.ID] = w.feed
	} else {
		w.feed.subscribeErr = oerr.Errorf("object.watch", oerr.Closed, "the node is shutting down")
		close(w.feed.subscribed)
	}
	return true
}

// Next waits for changes, which belong to the caller. It may return none, and does so when ctx ends.
// An error is final. After a deleted bucket's last change it is NoSuchBucket.
func (w *Watch) Next(ctx context.Context) ([]metadata.Change, error) {
	select {
	case b, ok := <-w.queue:
		if !ok {
			return nil, w.err
		}
		b.lease.Release()
		w.feed.wake()
		return slices.DeleteFunc(b.changes, func(c metadata.Change) bool { return c.Position <= w.after }), nil
	case <-ctx.Done():
		return nil, nil
	}
}

// BucketDeleted reports whether the bucket is gone. Its last changes may be yet to come.
func (w *Watch) BucketDeleted() bool { return w.feed.e.d.Cluster.View().ByID[w.Bucket.ID] == nil }

// Close ends the watch.
func (w *Watch) Close() {
	w.feed.remove(w)
	for len(w.queue) > 0 {
		b := <-w.queue
		b.lease.Release()
	}
	w.place.Release()
}

// offer queues the matching changes, and reports false if they do not fit. A batch for an empty
// queue is free, so a stalled watch cannot end the others of its user.
func (w *Watch) offer(changes []metadata.Change, queued *fair.Pool) bool {
	var b watchBatch
	size := 0
	for i := range changes {
		if w.match(&changes[i]) {
			b.changes, size = append(b.changes, changes[i]), size+changeBytes+len(changes[i].Key)
		}
	}
	if size == 0 {
		return true
	}
	ok := len(w.queue) < cap(w.queue)
	if ok && len(w.queue) > 0 {
		b.lease, ok = queued.TryAcquire(w.caller, int64(size))
	}
	if ok {
		w.queue <- b
	}
	return ok
}
