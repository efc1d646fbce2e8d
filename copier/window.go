package copier

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// window limits the parts in flight, in the manner of TCP's congestion window.
//
// A long link needs many connections, but they share its speed, and an interruption loses all that
// they have sent. If a link breaks after every 256 MiB, 16 parts of 64 MiB never arrive, while two
// do. So an interruption halves the parts in flight, and each part that arrives allows one more.
//
// Invariant: the limit is between 1 and the size, and parts that fail together halve it once.
type window struct {
	size   int
	places *semaphore.Weighted // first come, first served, so that objects take turns
	mu     struct {
		sync.Mutex
		limit, inFlight int
		withheld        int // places that no part may have; it follows size - limit as parts end
		halvings        int
	}
}

func newWindow(size int) *window {
	w := &window{size: size, places: semaphore.NewWeighted(int64(size))}
	w.mu.limit = size
	return w
}

// linkSignal is what the end of a part says about the link.
type linkSignal int

const (
	noSignal linkSignal = iota
	partArrived
	partLost
)

// enter waits for a place. The caller must then call leave once.
func (w *window) enter(ctx context.Context) (leave func(linkSignal), err error) {
	if err := w.places.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.inFlight++
	halvings := w.mu.halvings
	return func(signal linkSignal) { w.leave(signal, halvings) }, nil
}

func (w *window) leave(signal linkSignal, halvingsAtEntry int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case halvingsAtEntry != w.mu.halvings:
	case signal == partArrived:
		w.mu.limit = min(w.mu.limit+1, w.size)
	case signal == partLost:
		w.mu.limit = max(min(w.mu.limit, w.mu.inFlight)/2, 1)
		w.mu.halvings++
	}
	w.mu.inFlight--
	w.mu.withheld++
	want := w.size - w.mu.limit
	for w.mu.withheld < want && w.places.TryAcquire(1) {
		w.mu.withheld++
	}
	if w.mu.withheld > want {
		w.places.Release(int64(w.mu.withheld - want))
		w.mu.withheld = want
	}
}
