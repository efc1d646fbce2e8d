package read_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// DAMAGE_SEED replays one case.
//
//test:race-soak
func TestAReadSucceedsWheneverEachRowHasKGoodBlocks(t *testing.T) {
	first, cases := rand.Uint64(), uint64(60)
	if testing.Short() {
		cases = 12
	}
	if seed, err := strconv.ParseUint(os.Getenv("DAMAGE_SEED"), 10, 64); err == nil {
		first, cases = seed, 1
	}
	for i := range cases {
		blobtest.InBubble(t, fmt.Sprint("DAMAGE_SEED=", first+i), func(t *testing.T) { readDamaged(t, first+i) })
	}
}

func readDamaged(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	profiles := []erasure.Profile{{K: 1, M: 1}, {K: 1, M: 2}, {K: 2, M: 1}, {K: 2, M: 2}, {K: 3, M: 2}, {K: 4, M: 2}, {K: 5, M: 3}, {K: 8, M: 4}}
	p := profiles[rng.IntN(len(profiles))]
	size := 9<<10 + rng.Int64N([]int64{200 << 10, 1 << 20, 3 << 20}[rng.IntN(3)])
	if rng.IntN(6) == 0 {
		size += 8 << 20 // large cells
	}
	h := blobtest.New(t, p, 0, blobtest.DefaultTimeouts)
	body := blobtest.RandomBody(seed, int(size))
	h.Put("key", body)
	b := h.Blob("key")
	damage := shardtest.RandomDamage(rng, int(p.K), int(p.M), erasure.Geometry{Profile: p, BodyLen: size, CellSize: int(b.CellSize)}.ShardLen())
	for i := range p.N() {
		damage.Apply(i, h.Mem(b, i), h.Ref(b, i))
	}
	t.Logf("%s, %d bytes:%s", p, size, damage)
	h.Expect("key", body)
	for range 3 {
		off := rng.Int64N(size)
		n := 1 + rng.Int64N(size-off)>>rng.IntN(8)
		if got, err := h.Read("key", off, n); err != nil || !bytes.Equal(got, body[off:off+n]) {
			t.Fatalf("%d bytes at %d: %v", n, off, err)
		}
	}
	off := rng.Int64N(size)
	placer := &timedPlacer{blobtest.MemPlacer{Harness: h, Mem: make([]byte, size-off), Times: make([]uint8, size-off)}}
	if err := h.Open("key").WriteRange(t.Context(), blobtest.To(placer), off, size-off); err != nil || !bytes.Equal(placer.Mem, body[off:]) {
		t.Fatalf("placing the bytes from %d: %v", off, err)
	}
	for i := range p.N() { // a copy needs a write quorum
		h.Mem(b, i).SetDown(false)
	}
	if _, err := h.Engine.Copy(t.Context(), &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: "key", DstBucket: blobtest.Bucket, DstKey: "copy"}); err != nil {
		t.Fatalf("copy: %v", err)
	}
	h.Expect("copy", body)
}

// timedPlacer gives a placement up after a while, as the real one does.
type timedPlacer struct{ blobtest.MemPlacer }

func (p *timedPlacer) Place(ctx context.Context, node ident.Node, what *shard.Placement) error {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	return p.MemPlacer.Place(ctx, node, what)
}

func TestARowWithTooFewGoodBlocksFailsOnlyTheReadsThatNeedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.DefaultTimeouts)
		const stripe = 2 * shard.BlockSize
		body := blobtest.RandomBody(1, 4*stripe)
		h.Put("key", body)
		b := h.Blob("key")
		for i, rows := range [][]uint64{{0}, {1, 2}, {0, 2}, {1, 2}} {
			for _, row := range rows {
				h.Mem(b, i).Corrupt(h.Ref(b, i), row*shard.BlockSize)
			}
		}
		if got, err := h.Read("key", 0, 4*stripe); !oerr.Is(err, oerr.Unavailable) || len(got) > 0 {
			t.Errorf("%d bytes and %v, expected %s before the first byte", len(got), err, oerr.Unavailable)
		}
		const n = 2*stripe + shard.BlockSize // ends with the one good block of row 2
		if got, err := h.Read("key", 0, n); err != nil || !bytes.Equal(got, body[:n]) {
			t.Errorf("%d of %d bytes: %v", len(got), n, err)
		}
	})
}

func TestScatteredDamageDoesNotWaitForASilentDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.DefaultTimeouts)
		body := blobtest.RandomBody(1, 1<<20)
		h.Put("key", body)
		b := h.Blob("key")
		h.Mem(b, 0).SetFault(shardtest.Hang())
		for i := 1; i < 4; i++ {
			h.Mem(b, i).Corrupt(h.Ref(b, i), uint64(i)*shard.BlockSize)
		}
		began := time.Now()
		h.Expect("key", body)
		if time.Since(began) > h.Reader.HedgeMax {
			t.Errorf("the read took %s", time.Since(began))
		}
		h.Eventually("the corrupt shards have repair rows", func() bool { return h.RepairRows() == 3 })
	})
}
