package s3

import (
	"context"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/s3/apierr"
)

// A batched GET takes one request slot, but up to a thousand times the memory of a GET. The engine
// admits the entries that it looks up. The budget here covers the text that the engine never sees:
// a long request, or the messages of many refused entries. A batch reserves from it at most once.
const (
	// The budget grows with Config.MaxRequests. At its smallest, it admits the longest request.
	batchTextPerRequest = 24 << 10
	minBudgetRequests   = 512

	smallBatchText = 256 << 10       // a request slot covers this much text
	refusalBytes   = 1 << 10         // a refused entry's error and result
	batchTextTime  = 5 * time.Second // for a longer request to arrive
	batchAdmitWait = 2 * time.Second // an RDMA transfer must start within 5 s
)

// readBatchText reads the body. A long one reserves memory before any key is authorized, so it may
// not arrive as slowly as an upload.
func (q *request) readBatchText(p *payload, memory *reservation) (text []byte, err error) {
	if p.length <= smallBatchText {
		return io.ReadAll(p.tee())
	}
	if *memory, err = q.reserveText(p.length); err != nil {
		return nil, err
	}
	timeout := time.AfterFunc(batchTextTime, p.cut)
	text, err = io.ReadAll(p.tee())
	if !timeout.Stop() {
		return nil, apierr.Errorf(apierr.RequestTimeout,
			"A batch of more than %d KiB of JSON must arrive within %v. Split it.", smallBatchText>>10, batchTextTime)
	}
	return text, err
}

// callerName names whose share of memory a batch takes. All keys and sessions of a user are one
// caller, and so are all anonymous requests.
func (q *request) callerName() string {
	if who := q.grant.Identity; who != nil {
		return who.Name
	}
	return q.grant.AccessKey
}

// reserveText waits briefly for memory, and then answers 503 SlowDown.
func (q *request) reserveText(bytes int64) (reservation, error) {
	ctx, cancel := context.WithTimeout(q.ctx(), batchAdmitWait)
	defer cancel()
	r, ok := q.h.batchText.reserve(ctx, q.callerName(), bytes)
	switch {
	case ok:
		return r, nil
	case q.ctx().Err() != nil:
		return r, apierr.New(apierr.ClientClosed)
	}
	return r, q.tooManyRequests(false, "")
}

// budget lends bytes in arrival order. One caller holds at most three quarters of them.
type budget struct {
	all       *semaphore.Weighted
	perCaller int64
	mu        struct {
		sync.Mutex
		shares map[string]*share // of the callers that hold or await a reservation
	}
}

// share is one caller's part of a budget.
type share struct {
	*semaphore.Weighted
	caller string
	refs   int // guarded by budget.mu
}

func newBudget(bytes int64) *budget {
	b := &budget{all: semaphore.NewWeighted(bytes), perCaller: bytes - bytes/4}
	b.mu.shares = map[string]*share{}
	return b
}

// reserve waits for the bytes until ctx ends.
func (b *budget) reserve(ctx context.Context, caller string, bytes int64) (r reservation, ok bool) {
	s := b.join(caller)
	if s.Acquire(ctx, bytes) == nil {
		if b.all.Acquire(ctx, bytes) == nil {
			return reservation{b, s, bytes}, true
		}
		s.Release(bytes)
	}
	b.leave(s)
	return reservation{}, false
}

func (b *budget) join(caller string) *share {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.mu.shares[caller]
	if s == nil {
		s = &share{Weighted: semaphore.NewWeighted(b.perCaller), caller: caller}
		b.mu.shares[caller] = s
	}
	s.refs++
	return s
}

func (b *budget) leave(s *share) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.refs--; s.refs == 0 {
		delete(b.mu.shares, s.caller)
	}
}

// reservation holds bytes of a budget. Releasing the zero value does nothing.
type reservation struct {
	budget *budget
	share  *share
	bytes  int64
}

func (r *reservation) release() {
	if r.budget != nil {
		r.budget.all.Release(r.bytes)
		r.share.Release(r.bytes)
		r.budget.leave(r.share)
		*r = reservation{}
	}
}
