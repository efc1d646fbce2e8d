package tcp

import (
	"context"
	"strconv"

	"objstore/internal/base/fair"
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
	pool   *shard.Pool
	shares *fair.Pool // in bytes, by node
}

func newSharedPool(pool *shard.Pool) sharedPool {
	if pool == nil { // a server without a Mover offers nothing
		return sharedPool{}
	}
	return sharedPool{pool, fair.New(max(pool.Budget(), maxBatch+(maxBatch+2)/3))}
}

// get returns a buffer of at most maxBatch bytes for a transfer with node. The caller releases the
// buffer as usual, and calls done once, when the buffer no longer depends on that node.
func (s *sharedPool) get(ctx context.Context, node ident.Node, size int) (buf *shard.Buf, done func(), err error) {
	lease, err := s.shares.Acquire(ctx, strconv.Itoa(int(node)), int64(shard.BufSize(size)))
	if err != nil {
		return nil, nil, err
	}
	if buf, err = s.pool.Get(ctx, size); err != nil {
		lease.Release()
		return nil, nil, err
	}
	return buf, lease.Release, nil
}
