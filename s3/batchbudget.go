package s3

import (
	"context"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/internal/batchget"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// A batched GET takes one request slot, but up to a thousand times the memory of a GET. So it also
// reserves memory: first for its JSON text, then for the state of its entries. The two budgets are
// separate so that a batch never waits for one of which it holds a part.
const (
	// The budgets grow with Config.MaxRequests. At their smallest, each admits the largest batch.
	batchTextPerRequest  = 24 << 10
	batchStatePerRequest = 96 << 10
	minBudgetRequests    = 512

	smallBatchText  = 256 << 10       // a request slot covers this much text
	batchTextTime   = 5 * time.Second // for longer text to arrive
	batchEntryBytes = 1 << 10         // a typical entry's metadata and result
	batchAdmitWait  = 2 * time.Second // for each budget; an RDMA transfer must start within 5 s
)

// batchStateBytes estimates the memory of a batch that has up to this many inline bodies.
func batchStateBytes(req *batchget.Request, inline int) int64 {
	bytes := len(req.Entries) * batchEntryBytes
	if !req.Head {
		bytes += batchBufferBytes + inline*metadata.MaxInline
	}
	return int64(bytes)
}

func inlineBodies(opened *object.Batch) (n int) {
	for _, r := range opened.Results {
		if r.Err == nil && r.Version.Inline {
			n++
		}
	}
	return n
}

// readBatchText reads the body. A long one reserves memory before any key is authorized, so it may
// not arrive as slowly as an upload.
func (q *request) readBatchText(p *payload, memory *reservation) (text []byte, err error) {
	if p.length <= smallBatchText {
		return io.ReadAll(p.tee())
	}
	if *memory, err = q.reserveForBatch(q.h.batchText, p.length); err != nil {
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

// reserveForBatch waits briefly for memory, and then answers 503 SlowDown.
func (q *request) reserveForBatch(from *budget, bytes int64) (reservation, error) {
	caller := q.grant.AccessKey // all anonymous requests are one caller
	if who := q.grant.Identity; who != nil {
		caller = who.Name // and so are all keys and sessions of a user
	}
	ctx, cancel := context.WithTimeout(q.ctx(), batchAdmitWait)
	defer cancel()
	r, ok := from.reserve(ctx, caller, bytes)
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

// shrink gives back all but this many bytes.
func (r *reservation) shrink(bytes int64) {
	if surplus := r.bytes - bytes; surplus > 0 {
		r.budget.all.Release(surplus)
		r.share.Release(surplus)
		r.bytes = bytes
	}
}

func (r *reservation) release() {
	if r.budget != nil {
		r.shrink(0)
		r.budget.leave(r.share)
		*r = reservation{}
	}
}
