package shard

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"objstore/internal/oerr"
)

// bufClasses are the capacities, in bytes, that a Pool hands out.
var bufClasses = [...]int{16 << 10, 80 << 10, 288 << 10, 544 << 10, 1 << 20, 2 << 20, 4 << 20, 8 << 20, 16 << 20}

// Pool hands out buffers outside the Go heap, aligned for O_DIRECT and registrable with a NIC. Its memory is bounded:
// the bytes handed out never exceed the budget, Get waits for a release until its context ends. Waiters are served in
// order of arrival. Nothing that holds a buffer of one pool may wait for another of the same pool (deadlock): take all
// of an operation's buffers in one Get, or use separate pools for separate roles.
type Pool struct {
	budget int64
	region []byte // what buffers are cut from; nil: each is mapped
	arena  arena  // provides the buffers outside region
	pins   pins
	mu     struct {
		sync.Mutex
		extents *extents // of region
		outside int64    // bytes handed out that are not of region
		free    [len(bufClasses)][]*Buf
		idle    [len(bufClasses)]int // how many of free, from its start, nobody has wanted since the last Trim
		cached  int64                // bytes in free
		out     int64                // bytes handed out
		waiters []*poolWaiter
		closed  bool
	}
}

// poolWaiter is a Get that waits. The fields below ready are set before ready is closed.
type poolWaiter struct {
	class  int
	ready  chan struct{} // closed when granted, or when the pool is closed
	closed bool
	grant
}

// grant is a share of the budget, and what to do with it: use buf, or unmap drop and map a new buffer.
type grant struct {
	buf  *Buf
	at   int // of a new buffer in the region; −1 outside
	drop []*Buf
}

// Buf is a reference-counted buffer of a Pool. It is born with one reference.
type Buf struct {
	B     []byte // length as asked for; capacity of the class; aligned to Align
	mem   []byte // the whole mapping, whatever the user makes of B
	pool  *Pool
	class int
	at    int // in the pool's region; −1: a mapping of its own
	refs  atomic.Int32
	freed func() // told of the end, once; may be nil
}

// NewPool returns a pool that never has more than budget bytes handed out.
func NewPool(budget int64) *Pool {
	return &Pool{budget: budget, arena: arena{limit: arenaLimit(budget)}, pins: pins{limit: budget / 2}}
}

// NewPoolIn returns a pool that cuts its buffers from region, which is page-aligned, outside the Go heap, and outlives
// the pool. When no run of free bytes in it is long enough for a buffer that the budget allows, that buffer is mapped
// elsewhere (Outside counts it): a pool never waits for memory because of how it is divided.
func NewPoolIn(region []byte, budget int64) *Pool {
	p := NewPool(budget)
	p.region = region
	p.mu.extents = newExtents(len(region))
	return p
}

// Outside returns the bytes handed out now that do not lie in the pool's region.
func (p *Pool) Outside() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.outside
}

// Region returns the bytes of the region that buffers are cut from, 0 when each is mapped.
func (p *Pool) Region() int64 { return int64(len(p.region)) }

// BufSize returns what a buffer of n bytes takes of a pool, in bytes; 0 when no pool has one that large.
func BufSize(n int) int {
	if c := classOf(n); c >= 0 {
		return bufClasses[c]
	}
	return 0
}

// Budget returns the pool's limit in bytes.
func (p *Pool) Budget() int64 { return p.budget }

// InUse returns the bytes handed out now.
func (p *Pool) InUse() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.out
}

func classOf(n int) int {
	for i, c := range bufClasses {
		if n <= c {
			return i
		}
	}
	return -1
}

// Get returns a buffer with len(B) == n and undefined contents. It waits while the budget is used up; the error is
// Busy when ctx ends first, InvalidArgument when n can never be had, Closed after Close.
func (p *Pool) Get(ctx context.Context, n int) (*Buf, error) {
	class := classOf(n)
	if class < 0 || int64(bufClasses[class]) > p.budget {
		return nil, oerr.Errorf("shard.pool", oerr.InvalidArgument, "buffer of %d bytes asked of a pool of %d bytes", n, p.budget)
	}
	g, err := p.reserve(ctx, class)
	if err != nil {
		return nil, err
	}
	unmap(g.drop)
	b := g.buf
	if b == nil && g.at >= 0 {
		end := g.at + bufClasses[class]
		b = &Buf{mem: p.region[g.at:end:end], pool: p, class: class, at: g.at}
	}
	if b == nil {
		mem, err := p.arena.alloc(bufClasses[class])
		if err != nil {
			p.mu.Lock()
			p.backLocked(class, -1)
			p.grantLocked()
			p.mu.Unlock()
			return nil, oerr.Errorf("shard.pool", oerr.Busy, "mmap of %d bytes: %w", bufClasses[class], err)
		}
		b = &Buf{mem: mem, pool: p, class: class, at: -1}
	}
	b.B = b.mem[:n]
	b.refs.Store(1)
	return b, nil
}

// reserve takes a buffer of this class out of the budget, waiting its turn.
func (p *Pool) reserve(ctx context.Context, class int) (grant, error) {
	p.mu.Lock()
	if p.mu.closed {
		p.mu.Unlock()
		return grant{}, errPoolClosed()
	}
	if len(p.mu.waiters) == 0 && p.fitsLocked(class) {
		g := p.takeLocked(class)
		p.mu.Unlock()
		return g, nil
	}
	w := &poolWaiter{class: class, ready: make(chan struct{})}
	p.mu.waiters = append(p.mu.waiters, w)
	p.mu.Unlock()
	select {
	case <-w.ready:
		if w.closed {
			return grant{}, errPoolClosed()
		}
		return w.grant, nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	select {
	case <-w.ready: // in the same moment: give back what was granted
		if !w.closed {
			p.backLocked(class, w.at)
			if w.buf != nil && p.mu.closed {
				w.drop = append(w.drop, w.buf)
			} else if w.buf != nil {
				p.mu.free[class] = append(p.mu.free[class], w.buf)
				p.mu.cached += int64(bufClasses[class])
			}
		}
	default:
		for i, x := range p.mu.waiters {
			if x == w {
				p.mu.waiters = append(p.mu.waiters[:i], p.mu.waiters[i+1:]...)
				break
			}
		}
	}
	p.grantLocked() // who stood behind may fit now
	p.mu.Unlock()
	unmap(w.drop)
	return grant{}, oerr.E("shard.pool", oerr.Busy, ctx.Err())
}

func errPoolClosed() error { return oerr.Errorf("shard.pool", oerr.Closed, "the pool was closed") }

func (p *Pool) fitsLocked(class int) bool { return p.mu.out+int64(bufClasses[class]) <= p.budget }

// takeLocked counts a buffer of the class as handed out: a cached one if there is one; otherwise it takes out of the
// cache what would bring handed out and cached together above the budget.
func (p *Pool) takeLocked(class int) grant {
	p.mu.out += int64(bufClasses[class])
	if p.region != nil {
		if at, ok := p.mu.extents.take(bufClasses[class]); ok {
			return grant{at: at}
		}
		p.mu.outside += int64(bufClasses[class])
	}
	g := grant{at: -1}
	if len(p.mu.free[class]) > 0 {
		g.buf = p.popLocked(class)
		return g
	}
	for c := range p.mu.free {
		for p.mu.out+p.mu.cached > p.budget && len(p.mu.free[c]) > 0 {
			g.drop = append(g.drop, p.popLocked(c))
		}
	}
	return g
}

// backLocked counts a buffer of the class as back; at is where it lies in the region.
func (p *Pool) backLocked(class, at int) {
	p.mu.out -= int64(bufClasses[class])
	switch {
	case at >= 0:
		p.mu.extents.give(at, bufClasses[class])
	case p.region != nil:
		p.mu.outside -= int64(bufClasses[class])
	}
}

func (p *Pool) popLocked(class int) *Buf {
	l := len(p.mu.free[class])
	b := p.mu.free[class][l-1]
	p.mu.free[class][l-1] = nil
	p.mu.free[class] = p.mu.free[class][:l-1]
	p.mu.idle[class] = min(p.mu.idle[class], l-1)
	p.mu.cached -= int64(bufClasses[class])
	return b
}

// Trim gives the system the buffers that have lain free since the Trim before: called every few seconds, it has a pool keep what
// its load needs, not what the greatest one ever did. A region is kept whole.
func (p *Pool) Trim() {
	var drop []*Buf
	p.mu.Lock()
	for c, n := range p.mu.idle {
		drop = append(drop, p.mu.free[c][:n]...)
		p.mu.free[c] = slices.Delete(p.mu.free[c], 0, n)
		p.mu.idle[c] = len(p.mu.free[c])
		p.mu.cached -= int64(n) * int64(bufClasses[c])
	}
	p.mu.Unlock()
	unmap(drop)
}

func unmap(bufs []*Buf) {
	for _, b := range bufs {
		b.pool.arena.free(b.mem)
	}
}

// grantLocked serves waiters in order while they fit.
func (p *Pool) grantLocked() {
	for len(p.mu.waiters) > 0 && p.fitsLocked(p.mu.waiters[0].class) {
		w := p.mu.waiters[0]
		p.mu.waiters[0] = nil
		p.mu.waiters = p.mu.waiters[1:]
		w.grant = p.takeLocked(w.class)
		close(w.ready)
	}
}

// Retain adds a reference.
func (b *Buf) Retain() {
	if b.refs.Add(1) <= 1 {
		panic("shard.Buf: retained after its last release")
	}
}

// OnFree has f called once, when the last reference has gone and the memory is its pool's again. Whoever accounts for the
// memory learns here that nobody can touch it any more: a device or a drive may hold a reference for longer than the buffer's
// owner. f must not block. OnFree is called before the buffer is shared, and replaces what it was told before.
func (b *Buf) OnFree(f func()) { b.freed = f }

// Release drops a reference; the last one returns the buffer to its pool. It must not be touched afterwards.
func (b *Buf) Release() {
	switch n := b.refs.Add(-1); {
	case n < 0:
		panic("shard.Buf: released more often than retained")
	case n > 0:
		return
	}
	p, size, freed := b.pool, int64(bufClasses[b.class]), b.freed
	b.freed = nil // the next user's, from the moment it is back
	poison(b.mem)
	p.mu.Lock()
	closed := p.mu.closed
	p.backLocked(b.class, b.at)
	if !closed && b.at < 0 {
		p.mu.free[b.class] = append(p.mu.free[b.class], b)
		p.mu.cached += size
	}
	p.grantLocked()
	p.mu.Unlock()
	if closed && b.at < 0 {
		p.arena.free(b.mem)
	}
	if freed != nil {
		freed()
	}
}

// Close unmaps what is free; buffers still out are unmapped at their last release. Waiting Gets end with Closed.
func (p *Pool) Close() {
	p.mu.Lock()
	p.mu.closed = true
	free := p.mu.free
	p.mu.free, p.mu.idle = [len(bufClasses)][]*Buf{}, [len(bufClasses)]int{}
	p.mu.cached = 0
	for _, w := range p.mu.waiters {
		w.closed = true
		close(w.ready)
	}
	p.mu.waiters = nil
	p.mu.Unlock()
	for _, bufs := range free {
		unmap(bufs)
	}
}
