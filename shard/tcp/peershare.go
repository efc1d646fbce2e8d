package tcp

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"objstore/internal/ident"
	"objstore/shard"
)

// sharedPool hands out the buffers of RDMA transfers so that one node cannot take them all.
//
// A transfer holds its buffer until the other node answers or a timeout ends it. If that node has
// become unreachable, its transfers would fill the pool within milliseconds and keep it full for
// seconds. The invariant: transfers with one node hold at most three quarters of the pool, or one
// batch if that is more. The others wait in that node's own queue, not in the pool's.
type sharedPool struct {
	pool *shard.Pool
	mu   struct {
		sync.Mutex
		shares map[ident.Node]*semaphore.Weighted // one for each authenticated node
	}
}

// get returns a buffer of at most maxBatch bytes for a transfer with node. The caller releases the
// buffer as usual, and calls done once, when the buffer no longer depends on that node.
func (s *sharedPool) get(ctx context.Context, node ident.Node, size int) (buf *shard.Buf, done func(), err error) {
	share, cost := s.share(node), int64(shard.BufSize(size))
	if err := share.Acquire(ctx, cost); err != nil {
		return nil, nil, err
	}
	if buf, err = s.pool.Get(ctx, size); err != nil {
		share.Release(cost)
		return nil, nil, err
	}
	return buf, func() { share.Release(cost) }, nil
}

func (s *sharedPool) share(node ident.Node) *semaphore.Weighted {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.shares == nil {
		s.mu.shares = map[ident.Node]*semaphore.Weighted{}
	}
	if s.mu.shares[node] == nil {
		s.mu.shares[node] = semaphore.NewWeighted(max(s.pool.Budget()/4*3, maxBatch))
	}
	return s.mu.shares[node]
}
