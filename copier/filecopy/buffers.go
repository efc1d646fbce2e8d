package filecopy

import (
	"context"
	"math/bits"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"objstore/client"
)

const (
	budgetBytes    = 512 << 20
	minBufferBytes = 2 << 20 // the client allocates whole huge pages
)

// buffer is memory, and the client that can transfer it.
type buffer struct {
	*client.Buffer
	client *client.Client
}

func (b *buffer) size() int64 { return int64(len(b.Bytes())) }

// buffers reuses memory, because registering it costs more than a transfer.
//
// Invariant: lent and idle buffers together stay within the budget. A buffer above the budget, for
// a part of a file of about 5 TiB or more, is the only one while it exists.
type buffers struct {
	allocate func(n int) (*buffer, error)
	budget   int64
	lent     *semaphore.Weighted // bytes

	mu struct {
		sync.Mutex
		idle  []*buffer // the most recently used is last
		bytes int64     // lent and idle
	}
}

func newBuffers(allocate func(int) (*buffer, error), budget int64) *buffers {
	return &buffers{allocate: allocate, budget: budget, lent: semaphore.NewWeighted(budget)}
}

// get waits for a buffer of at least n bytes. The caller must hold no other.
func (p *buffers) get(ctx context.Context, n int64) (*buffer, error) {
	if n < pieceBytes {
		n = 1 << bits.Len64(uint64(max(n, minBufferBytes)-1))
	}
	if err := p.lent.Acquire(ctx, min(n, p.budget)); err != nil {
		return nil, err
	}
	if b := p.reuseOrReserve(n); b != nil {
		return b, nil
	}
	b, err := p.allocate(int(n))
	if err != nil {
		p.mu.Lock()
		p.mu.bytes -= n
		p.mu.Unlock()
		p.lent.Release(min(n, p.budget))
	}
	return b, err
}

// reuseOrReserve returns an idle buffer of n bytes, or makes room for a new one.
func (p *buffers) reuseOrReserve(n int64) *buffer {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, b := range slices.Backward(p.mu.idle) {
		if b.size() == n {
			p.mu.idle = slices.Delete(p.mu.idle, i, i+1)
			return b
		}
	}
	p.mu.bytes += n
	p.shrinkLocked(p.budget)
	return nil
}

func (p *buffers) shrinkLocked(limit int64) {
	for p.mu.bytes > limit && len(p.mu.idle) > 0 {
		p.mu.bytes -= p.mu.idle[0].size()
		_ = p.mu.idle[0].Close() // at worst, it stays until the process ends
		p.mu.idle = p.mu.idle[1:]
	}
}

func (p *buffers) put(b *buffer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.idle = append(p.mu.idle, b)
	p.lent.Release(min(b.size(), p.budget))
}

func (p *buffers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shrinkLocked(0)
}
