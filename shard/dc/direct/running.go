package direct

import (
	"context"
	"sync"
	"time"

	"objstore/internal/ident"
)

const (
	cancelLife   = 2 * Budget // a cancel that overtook its orders is remembered: they are too old by then
	maxCancelled = 4096       // transfers; beyond that a cancel that overtakes its orders is lost, and their budget ends them
)

// running are the orders that are being carried out, by the transfer that they belong to.
type running struct {
	mu struct {
		sync.Mutex
		by map[transferKey]*transferOrders
	}
}

type transferKey struct {
	from ident.Node
	id   ident.ID
}

type transferOrders struct {
	cancels   map[*byte]context.CancelFunc
	cancelled bool
	until     time.Time // of being remembered as cancelled
}

func newRunning() *running {
	r := &running{}
	r.mu.by = map[transferKey]*transferOrders{}
	return r
}

// enter adds an order; its context ends when the transfer is cancelled. Call leave.
func (r *running) enter(ctx context.Context, key transferKey) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	token := new(byte)
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.mu.by[key]
	if t == nil {
		t = &transferOrders{cancels: map[*byte]context.CancelFunc{}}
		r.mu.by[key] = t
	}
	t.cancels[token] = cancel
	if t.cancelled {
		cancel()
	}
	return ctx, func() {
		cancel()
		r.mu.Lock()
		defer r.mu.Unlock()
		if delete(t.cancels, token); len(t.cancels) == 0 && !t.cancelled {
			delete(r.mu.by, key)
		}
	}
}

// cancel ends a transfer's orders, and those of it that are still to come.
func (r *running) cancel(key transferKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	t := r.mu.by[key]
	if t == nil {
		if len(r.mu.by) >= maxCancelled && !r.sweepLocked(now) {
			return
		}
		t = &transferOrders{cancels: map[*byte]context.CancelFunc{}}
		r.mu.by[key] = t
	}
	t.cancelled, t.until = true, now.Add(cancelLife)
	for _, c := range t.cancels {
		c()
	}
}

// sweepLocked forgets old cancels and reports whether there is room.
func (r *running) sweepLocked(now time.Time) bool {
	for key, t := range r.mu.by {
		if t.cancelled && len(t.cancels) == 0 && now.After(t.until) {
			delete(r.mu.by, key)
		}
	}
	return len(r.mu.by) < maxCancelled
}
