package rdma

import (
	"bytes"
	"slices"
	"testing"

	"objstore/shard"
)

func TestOffersAreOneTransferOnlyIfTheyFitThePermits(t *testing.T) {
	_, data, _ := testShard(1, 3<<20)
	for name, c := range map[string]struct {
		options testOptions
		batched bool
	}{
		"enough":          {testOptions{inflight: 16 << 20}, true},
		"too few bytes":   {testOptions{inflight: 4 << 20}, false},
		"too few credits": {testOptions{inflight: 16 << 20, depth: minDepth}, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, a, b, _ := doublePairOf(t, newDouble(), c.options)
			ctx := within(t, patience)
			src, err := a.put.Get(ctx, len(data))
			check(t, err)
			defer src.Release()
			dst, err := b.put.Get(ctx, len(data))
			check(t, err)
			defer dst.Release()
			copy(src.B, data)
			var pulls []shard.Pull
			for piece := range slices.Chunk(src.B, 1<<20) {
				o, err := a.fabric.Offer(ctx, b.id, src, piece)
				check(t, err)
				defer o.Withdraw()
				pulls = append(pulls, shard.Pull{Descriptor: o.Descriptor(), Dst: dst.B[len(pulls)<<20:][:len(piece)]})
			}
			if batched, err := b.fabric.PullBatch(ctx, a.id, pulls); batched != c.batched || err != nil {
				t.Fatalf("batched: %t, %v", batched, err)
			}
			clear(dst.B)
			if n, err := shard.PullAll(ctx, b.fabric, a.id, pulls); n != len(pulls) || err != nil || !bytes.Equal(dst.B, data) {
				t.Fatalf("%d offers arrived: %v, or wrong bytes", n, err)
			}
			pulls[1].Dst = pulls[1].Dst[:4096]
			if n, err := shard.PullAll(ctx, b.fabric, a.id, pulls); n != 1 || shard.ReasonOf(err) != shard.ReasonDescriptor {
				t.Errorf("with a short second destination, %d offers arrived: %v", n, err)
			}
		})
	}
}
