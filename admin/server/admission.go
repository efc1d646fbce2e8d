package server

import (
	"context"
	"net/http"
	"sync"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
)

const (
	maxConcurrent = 32        // requests of one caller
	maxStreams    = 4         // streams and profiles of one caller; each holds a few MiB
	maxScrapes    = 3         // of one address; each holds a few MiB
	answerBytes   = 32 << 20  // of one budget, for answers that outgrow their slot
	slotBytes     = 256 << 10 // what a request may hold without Reserve

	// stallTimeout is how long a client may take to send its body, or to accept a part of an answer.
	stallTimeout = 8 * time.Second
	// roomTimeout is how long a request waits for memory. It outlasts another caller's stalled
	// answer, and the one turn that this caller may have ahead.
	roomTimeout = 20 * time.Second
)

// budget is what a set of callers may hold on the admin port. Users share one. Root has another,
// so no number of users can keep it out. There, each route counts as a caller: root's own
// monitoring or backups leave room for the request that disables a user.
type budget struct{ slots, streams, memory *fair.Pool }

func newBudget() *budget {
	return &budget{poolFor(maxConcurrent), poolFor(maxStreams), fair.New(answerBytes)}
}

// poolFor returns the smallest pool in which one caller can hold n units.
func poolFor(n int64) *fair.Pool { return fair.New(n + (n+2)/3) }

// admission is one request's part of a budget.
type admission struct {
	budget               *budget
	caller               string
	slot, stream, memory fair.Lease
}

type admissionKey struct{}

// admit gives an authorized call a slot, and lets its context serve Reserve.
func (a *api) admit(c *call) error {
	held := &c.admission
	held.budget, held.caller = a.users, c.caller.User
	if c.caller.Root {
		held.budget, held.caller = a.root, c.route.pattern
	}
	var ok bool
	if held.slot, ok = held.budget.slots.TryAcquire(held.caller, 1); !ok {
		return tooMany("admin requests", maxConcurrent)
	}
	c.Request = c.WithContext(context.WithValue(c.Context(), admissionKey{}, held))
	return nil
}

// admitStream admits a request that may outlast requestTimeout.
func (h *admission) admitStream() error {
	var ok bool
	if h.stream, ok = h.budget.streams.TryAcquire(h.caller, 1); !ok {
		return tooMany("backups, reports and profiles", maxStreams)
	}
	return nil
}

func (h *admission) release() {
	h.memory.Release()
	h.stream.Release()
	h.slot.Release()
}

func tooMany(what string, limit int) error {
	return oerr.Errorf("admin", oerr.Busy,
		"too many %s are in progress (at most %d for one caller); try again", what, limit)
}

// Reserve waits until the admin request of ctx may hold this many bytes. A part of Deps
// calls it once, before it builds an answer that grows with the cluster. The reservation ends with
// the response. An answer larger than a caller's share takes the whole share. The error is Busy.
// Outside an admin request, Reserve does nothing.
func Reserve(ctx context.Context, bytes int) error {
	held, ok := ctx.Value(admissionKey{}).(*admission)
	if !ok || bytes <= slotBytes {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	held.memory.Release()
	pool := held.budget.memory
	var err error
	if held.memory, err = pool.Acquire(ctx, held.caller, min(int64(bytes), pool.Largest())); err != nil {
		return oerr.Errorf("admin", oerr.Busy,
			"other large answers hold the admin port's %d MiB; try again", answerBytes>>20)
	}
	return nil
}

// reserving wraps a handler whose answer has a fixed upper size.
func reserving(bytes int, next handler) handler {
	return func(w http.ResponseWriter, c *call) {
		if err := Reserve(c.Context(), bytes); err != nil {
			c.fail(w, err)
			return
		}
		next(w, c)
	}
}

// exclusive wraps a profile that the runtime takes only one of at a time.
func exclusive(next handler) handler {
	var running sync.Mutex
	return func(w http.ResponseWriter, c *call) {
		if !running.TryLock() {
			c.fail(w, oerr.Errorf("admin", oerr.Busy, "another such profile is in progress; try again"))
			return
		}
		defer running.Unlock()
		next(w, c)
	}
}

// admitScrapes shares the anonymous metrics among the addresses that ask for them.
func admitScrapes(metrics http.Handler) http.Handler {
	scrapes := poolFor(maxScrapes)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 { // net/http would wait for the body in the first write
			writeError(w, oerr.Errorf("admin", oerr.InvalidArgument, "GET /metrics takes no body"))
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), roomTimeout)
		defer cancel()
		slot, err := scrapes.Acquire(ctx, forwarded.Of(r).Addr.String(), 1)
		if err != nil {
			writeError(w, tooMany("scrapes", maxScrapes))
			return
		}
		defer slot.Release()
		metrics.ServeHTTP(newStallWriter(w), r)
	})
}
