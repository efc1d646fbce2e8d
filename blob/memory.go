package blob

import (
	"cmp"
	"context"
	"time"

	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/shard"
)

const (
	// SlabBytes is how many bytes of each shard usually travel together.
	SlabBytes = 1 << 20
	// SmallBuffer is the largest buffer, in bytes, that may use a Memory's small share.
	SmallBuffer = 1 << 20
	// ShareFactor gives a lone user 7/8 of a pool, because buffers are throughput.
	ShareFactor = 7
)

// SlabStripes returns how many stripes go into an ordinary slab.
func SlabStripes(g erasure.Geometry) int64 { return max(1, SlabBytes/int64(g.CellSize)) }

// Memory admits callers to a part of a shard.Pool.
//
// The pool serves in order of arrival, and deadlocks if those who hold buffers wait for more. So
// each role (slabs, windows, reconstruction) has a Memory, and their sizes add up to the pool.
// Invariant: nobody waits for a Memory while holding some of it, and admitted bytes are returned
// only when no drive or adapter can touch their buffer any more.
//
// A context's caller is fair.Of. Small buffers have a share that large ones cannot take, so they
// never queue behind those.
type Memory struct {
	Pool        *shard.Pool
	Bulk, Small *fair.Pool
	// Reclaim, if set, is called after each admission with the bytes that stay free. A cache that
	// keeps buffers without admission must shrink to that size.
	Reclaim func(free int64)
}

// NewMemory returns size bytes of pool, of which small are only for small buffers.
func NewMemory(pool *shard.Pool, size, small int64) *Memory {
	return &Memory{Pool: pool, Bulk: fair.NewWithFactor(size-small, ShareFactor),
		Small: fair.NewWithFactor(small, ShareFactor)}
}

// Free returns the bytes that are not admitted.
func (m *Memory) Free() int64 {
	return m.Bulk.Capacity() - m.Bulk.Used() + m.Small.Capacity() - m.Small.Used()
}

// Scarce reports whether less than a quarter of the bulk share is free.
func (m *Memory) Scarce() bool { return m.Bulk.Used() > m.Bulk.Capacity()/4*3 }

// TryAdmit takes size bytes of either share, if that needs no waiting.
func (m *Memory) TryAdmit(ctx context.Context, size int64) (fair.Lease, bool) {
	if lease, ok := m.Small.TryAcquire(fair.Of(ctx), size); ok {
		return lease, true
	}
	return m.Bulk.TryAcquire(fair.Of(ctx), size)
}

// AdmitSmall is TryAdmit, but then waits for the small share as Await does.
func (m *Memory) AdmitSmall(ctx context.Context, size int64, timeout time.Duration) (fair.Lease, error) {
	if lease, ok := m.TryAdmit(ctx, size); ok {
		return lease, nil
	}
	return Await(ctx, m.Small, size, timeout)
}

// Await waits for size bytes of p, or for a whole share if that is less. It fails with Busy after
// timeout, or at the deadline of ctx.
func Await(ctx context.Context, p *fair.Pool, size int64, timeout time.Duration) (fair.Lease, error) {
	caller, size := fair.Of(ctx), min(size, p.Largest())
	if lease, ok := p.TryAcquire(caller, size); ok {
		return lease, nil
	}
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	lease, err := p.Acquire(wait, caller, size)
	switch oerr.KindOf(err) {
	case oerr.DeadlineExceeded:
		err = oerr.Errorf("blob.admit", oerr.Busy, "no %d bytes of memory within %s",
			size, time.Since(began).Round(time.Millisecond))
	case oerr.Canceled:
		err = Ended(ctx, "blob.admit")
	}
	return lease, err
}

// Buffer is a pool buffer and its admission, which ends with the buffer's last reference. Only one
// goroutine at a time may call the methods that change the admission, while it has a reference.
type Buffer struct {
	*shard.Buf
	Size  int64 // bytes of the pool
	mem   *Memory
	lease fair.Lease
}

// SizeOf returns what a buffer of n bytes takes of a pool, or n if no pool has one that large.
func SizeOf(n int) int64 { return int64(cmp.Or(shard.BufSize(n), n)) }

func (m *Memory) isSmall(n int) bool { return SizeOf(n) <= min(SmallBuffer, m.Small.Largest()) }

// Get waits for a buffer of n bytes, and fails with Busy after timeout.
func (m *Memory) Get(ctx context.Context, n int, timeout time.Duration) (_ *Buffer, err error) {
	var lease fair.Lease
	if m.isSmall(n) {
		lease, err = m.AdmitSmall(ctx, SizeOf(n), timeout)
	} else {
		lease, err = Await(ctx, m.Bulk, SizeOf(n), timeout)
	}
	if err != nil {
		return nil, err
	}
	return m.allocate(ctx, lease, n)
}

// TryGet returns a buffer of n bytes if that needs no waiting, and otherwise nil.
func (m *Memory) TryGet(ctx context.Context, n int) *Buffer {
	if m.isSmall(n) {
		if b := m.tryGet(ctx, m.Small, n); b != nil {
			return b
		}
	}
	return m.tryGet(ctx, m.Bulk, n)
}

// TryGetSpare is TryGet for a buffer that only saves time. It returns nil while memory is scarce.
func (m *Memory) TryGetSpare(ctx context.Context, n int) *Buffer {
	if m.Scarce() {
		return nil
	}
	return m.tryGet(ctx, m.Bulk, n)
}

func (m *Memory) tryGet(ctx context.Context, share *fair.Pool, n int) (b *Buffer) {
	if lease, ok := share.TryAcquire(fair.Of(ctx), SizeOf(n)); ok {
		b, _ = m.allocate(ctx, lease, n)
	}
	return b
}

// poolTimeout bounds the wait for admitted memory. There is one only if Await has admitted a
// buffer that exceeds a share.
const poolTimeout = 30 * time.Second

// Allocate gets a buffer of n bytes that the caller has been admitted to.
func (m *Memory) Allocate(ctx context.Context, n int) (*shard.Buf, error) {
	if m.Reclaim != nil {
		m.Reclaim(m.Free())
	}
	if m.Pool.InUse()+SizeOf(n) > m.Pool.Budget()/2 { // saves a timer otherwise
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, poolTimeout)
		defer cancel()
	}
	return m.Pool.Get(ctx, n)
}

func (m *Memory) allocate(ctx context.Context, lease fair.Lease, n int) (*Buffer, error) {
	buf, err := m.Allocate(ctx, n)
	if err != nil {
		lease.Release()
		return nil, err
	}
	b := &Buffer{Buf: buf, Size: SizeOf(n), mem: m, lease: lease}
	buf.OnFree(b.Discharge)
	return b, nil
}

// Discharge ends the admission early, for a cache that answers Memory.Reclaim.
func (b *Buffer) Discharge() { b.lease.Release() }

// ChargeBulk counts the buffer towards the caller's part of the bulk share instead of its present
// admission, if that needs no waiting.
func (b *Buffer) ChargeBulk(ctx context.Context) bool {
	lease, ok := b.mem.Bulk.TryAcquire(fair.Of(ctx), b.Size)
	if ok {
		b.lease.Release()
		b.lease = lease
	}
	return ok
}
