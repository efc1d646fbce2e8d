package read

import (
	"testing"

	"objstore/shard"
)

func TestABufferOfARebuildIsBoundedWhateverTheProfile(t *testing.T) {
	for k := 1; k <= 32; k++ {
		for _, span := range []int{1, 4096, shard.BlockSize, 200_000, RebuildSpan, shard.SegmentLimit} {
			step := rebuildStep(k, span)
			if step < 1 || step > RebuildSpan || (step < span && step%shard.BlockSize != 0) {
				t.Errorf("k %d, %d bytes: steps of %d", k, span, step)
			}
			if n := span + k*step; n > rebuildMax {
				t.Errorf("k %d, %d bytes: a buffer of %d", k, span, n)
			}
		}
	}
}
