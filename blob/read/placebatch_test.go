package read

import (
	"testing"

	"objstore/blob"
	"objstore/internal/ident"
	"objstore/shard"
)

func TestABatchEndsAtItsCountItsBytesOrOneDrivesBytes(t *testing.T) {
	wide := shard.PlacementLimits{Batch: 32, BatchBytes: 16 << 20}
	for name, c := range map[string]struct {
		limits       shard.PlacementLimits
		length       uint64
		drives, want int
	}{
		"blocks on many drives":  {wide, 1 << 20, 12, 16},
		"blocks on two drives":   {wide, 1 << 20, 2, 8},
		"one large shard":        {wide, 1 << 20, 1, 4},
		"small cells":            {wide, 128 << 10, 1, 32},
		"tiny cells":             {wide, 4 << 10, 12, 32},
		"an older cluster":       {shard.PlacementLimits{Batch: 4, BatchBytes: 16 << 20}, 128 << 10, 12, 4},
		"blocks for a slow port": {shard.PlacementLimits{Batch: 32, BatchBytes: 4 << 20 / 3}, 1 << 20, 12, 1},
	} {
		x := &Placing{limits: c.limits}
		var batch []placeJob
		for len(batch) < 100 {
			job := placeJob{p: &shard.Placement{Read: shard.ReadRequest{Length: c.length}}, holder: &blob.Target{}}
			job.holder.Ref.Drive = ident.Drive(len(batch) % c.drives)
			if !x.fits(batch, job) {
				break
			}
			batch = append(batch, job)
		}
		if len(batch) != c.want {
			t.Errorf("%s: %d placements in a batch, expected %d", name, len(batch), c.want)
		}
	}
}
