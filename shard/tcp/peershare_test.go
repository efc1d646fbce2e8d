package tcp

import (
	"testing"

	"objstore/shard"
)

func TestOneBatchFitsAShareOfTheSmallestPools(t *testing.T) {
	for _, budget := range []int64{maxBatch, maxBatch + maxData} {
		pool := shard.NewPool(budget)
		defer pool.Close()
		if _, ok := newSharedPool(pool).shares.TryAcquire("1", int64(shard.BufSize(maxBatch))); !ok {
			t.Errorf("refused in a pool of %d bytes", budget)
		}
	}
}
