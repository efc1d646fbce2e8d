package read

import (
	"cmp"
	"context"

	"golang.org/x/sync/semaphore"

	"objstore/blob"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/shard"
)

const (
	// RebuildSpan is how many bytes of a large shard are rebuilt in one buffer.
	RebuildSpan = 1 << 20
	rebuildMax  = 16 << 20 // bytes that one rebuild uses at most, whatever k is
)

// RebuildPool provides the buffers of a node's rebuilds.
//
// A span needs a buffer for the result and one for each of k sources. They are separate, so that
// the target's writer keeps only the result, and so that no size class is wasted: at 8+4, a single
// buffer of 9 MiB would take 16. Rebuilds that each had some of their buffers could deadlock.
// Invariant: only one rebuild at a time has an incomplete set.
type RebuildPool struct {
	pool *shard.Pool
	turn *semaphore.Weighted
}

// NewRebuildPool wraps a pool. All rebuilds that use the pool must share the result.
func NewRebuildPool(pool *shard.Pool) *RebuildPool {
	return &RebuildPool{pool: pool, turn: semaphore.NewWeighted(1)}
}

// Memory returns how many bytes of the pool a Rebuild uses while its target keeps up.
func (p *RebuildPool) Memory(g erasure.Geometry) int64 {
	span := int(min(g.ShardLen(), RebuildSpan))
	results := blob.SizeOf(span)
	if g.ShardLen() > RebuildSpan {
		results *= 2 // one is filled while the one before is sent
	}
	return results + int64(g.K)*blob.SizeOf(p.step(int(g.K), span))
}

// step returns the length of the reads for a span. They fit the registered region, if there is one.
func (p *RebuildPool) step(k, span int) int {
	room := min(rebuildMax, cmp.Or(p.pool.Region(), p.pool.Budget()))
	return min(span, stepWithin(room-2*RebuildSpan, k))
}

// stepWithin returns the longest read that divides RebuildSpan, and of which k fit in room bytes.
func stepWithin(room int64, k int) int {
	step := RebuildSpan
	for step > shard.BlockSize && int64(k)*blob.SizeOf(step) > room {
		step /= 2
	}
	return step
}

// get returns a buffer for a span, followed by k buffers for one step each.
func (p *RebuildPool) get(ctx context.Context, k, span int) ([]*shard.Buf, error) {
	if err := p.turn.Acquire(ctx, 1); err != nil {
		return nil, oerr.E("blob.rebuild", oerr.Busy, err)
	}
	defer p.turn.Release(1)
	bufs := make([]*shard.Buf, 0, 1+k)
	step := p.step(k, span)
	for size := span; len(bufs) <= k; size = step {
		buf, err := p.pool.Get(ctx, size)
		if err != nil {
			releaseAll(bufs)
			return nil, oerr.Wrap("blob.rebuild", err)
		}
		bufs = append(bufs, buf)
	}
	return bufs, nil
}

func releaseAll(bufs []*shard.Buf) {
	for _, buf := range bufs {
		buf.Release()
	}
}
