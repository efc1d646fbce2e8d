package ui

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"objstore/internal/base/fair"
)

const (
	// RequestCost is what every signed-in request reserves, in bytes. It pays for the start of its
	// buffers, so that the answer to a change, or an error page, is never refused.
	RequestCost = 256 << 10
	// DecodedCost is the memory per byte of a document that is buffered and then decoded.
	DecodedCost = 4

	bufferedCost = 2        // per byte of a buffer that grows by doubling
	bufferStep   = 64 << 10 // bytes that a buffer reserves for at a time
	growTimeout  = 10 * time.Second
)

var (
	errBusy = &Error{Status: http.StatusServiceUnavailable,
		Message: "This node's console is busy. Let your other pages and transfers finish, and try again."}
	errTooLarge = &Error{Status: http.StatusInsufficientStorage,
		Message: "This page needs more memory than this node's console has. Use objstore admin or an S3 client."}
	errCanceled = &Error{Status: http.StatusServiceUnavailable, Message: "The request was canceled."}
)

// Budget is the console's memory, shared fairly among users. A page's size is unknown until the API
// has answered, so a request reserves more before each buffer grows. If all requests waited for
// more, they would block each other; if none did, they could all fail half-way. So one may wait,
// and the others fail and free their memory. A request that has failed gets no more: an error page
// that repeats its form would take the memory that the waiting request needs.
type Budget struct {
	pool   *fair.Pool
	waiter sync.Mutex // held by the request that waits
}

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget { return &Budget{pool: fair.New(size)} }

// Reservation is one request's part of a Budget. It is safe for concurrent use. A nil Reservation
// cannot grow.
type Reservation struct {
	ctx    context.Context
	budget *Budget
	user   string
	mu     struct {
		sync.Mutex
		leases  []fair.Lease
		bytes   int64
		refused bool
	}
}

// Reserve returns an empty reservation in a user's share, for the request of ctx.
func (b *Budget) Reserve(ctx context.Context, user string) *Reservation {
	return &Reservation{ctx: ctx, budget: b, user: user}
}

// Grow reserves n more bytes.
func (r *Reservation) Grow(n int64) error {
	if r == nil {
		return errTooLarge
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.bytes+n > r.budget.pool.Largest() {
		return errTooLarge
	}
	if r.mu.refused {
		return errBusy
	}
	lease, ok := r.budget.pool.TryAcquire(r.user, n)
	if !ok && r.mu.bytes > 0 {
		lease, ok = r.await(n)
	}
	if !ok {
		r.mu.refused = true
		return errBusy
	}
	r.mu.leases, r.mu.bytes = append(r.mu.leases, lease), r.mu.bytes+n
	return nil
}

// await waits for n bytes, unless another request is waiting.
func (r *Reservation) await(n int64) (fair.Lease, bool) {
	if !r.budget.waiter.TryLock() {
		return fair.Lease{}, false
	}
	defer r.budget.waiter.Unlock()
	ctx, cancel := context.WithTimeout(r.ctx, growTimeout)
	defer cancel()
	lease, err := r.budget.pool.Acquire(ctx, r.user, n)
	return lease, err == nil
}

// Release returns everything that was reserved.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.mu.leases {
		r.mu.leases[i].Release()
	}
	r.mu.leases, r.mu.bytes = nil, 0
}

// Buffer collects bytes within a request's reservation. It stops growing when the browser has gone.
type Buffer struct {
	ctx    context.Context
	memory *Reservation
	cost   int64 // per byte
	limit  int   // the length that is paid for
	data   bytes.Buffer
}

// NewBuffer returns a buffer for something that the request will send.
func (c *Call) NewBuffer() *Buffer { return c.newBuffer(bufferedCost) }

func (c *Call) newBuffer(cost int64) *Buffer {
	return &Buffer{ctx: c.R.Context(), memory: c.Memory, cost: cost, limit: bufferStep}
}

// longestEscaped returns the length in HTML of a form's longest field. A template escapes a whole
// value before it writes any, so a page reserves that much first, or is refused before the work.
func longestEscaped(form url.Values) (longest int) {
	for _, values := range form {
		for _, value := range values {
			size := len(value)
			for _, special := range "\x00\"&'+<>" {
				size += (len("&#34;") - 1) * strings.Count(value, string(special))
			}
			longest = max(longest, size)
		}
	}
	return longest
}

// reserve pays for n more bytes.
func (b *Buffer) reserve(n int) error {
	if missing := b.data.Len() + n - b.limit; missing > 0 {
		if b.ctx.Err() != nil {
			return errCanceled
		}
		step := max(missing, bufferStep)
		if err := b.memory.Grow(int64(step) * b.cost); err != nil {
			return err
		}
		b.limit += step
	}
	return nil
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	if err := b.reserve(len(p)); err != nil {
		return 0, err
	}
	return b.data.Write(p)
}

// Bytes returns what was written, without copying it.
func (b *Buffer) Bytes() []byte { return b.data.Bytes() }
