package read

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/shard"
)

func TestTheMemoryOfARebuildIsBoundedWhateverTheProfile(t *testing.T) {
	for _, region := range []int{8 << 20, 48 << 20} {
		p := NewRebuildPool(shard.NewPoolIn(make([]byte, region), 48<<20))
		for k := 1; k <= 30; k++ {
			for _, length := range []int{1, shard.BlockSize, 200_000, shard.SegmentLimit, 64 << 20} {
				g, err := erasure.StoredGeometry(erasure.Profile{K: uint8(k), M: 2}, int64(k*length), shard.BlockSize)
				if err != nil {
					t.Fatal(err)
				}
				if step := p.step(k, length); step < length && step%shard.BlockSize != 0 {
					t.Errorf("k %d, %d bytes: steps of %d", k, length, step)
				}
				if n := p.Memory(g); n > int64(min(region, rebuildMax, (k+2)*RebuildSpan)) {
					t.Errorf("k %d, %d bytes: uses %d of a region of %d", k, length, n, region)
				}
			}
		}
	}
}

func TestRebuildsThatWaitForBuffersDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := shard.NewPool(10 << 20)
		defer pool.Close()
		p := NewRebuildPool(pool)
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				bufs, err := p.get(t.Context(), 8, RebuildSpan)
				if err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
				releaseAll(bufs)
			})
		}
		wg.Wait()
	})
}
