package object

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

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// defaultTimes gives the engine the time limits of a real node.
func defaultTimes(c *Config) { *c = Config{Node: c.Node, StartID: c.StartID} }

// DAMAGE_SEED replays one case.
//
//test:race-soak
func TestAReadSucceedsWheneverEachRowHasKGoodBlocks(t *testing.T) {
	first, cases := rand.Uint64(), uint64(60)
	if seed, err := strconv.ParseUint(os.Getenv("DAMAGE_SEED"), 10, 64); err == nil {
		first, cases = seed, 1
	}
	for i := range cases {
		inBubble(t, fmt.Sprint("DAMAGE_SEED=", first+i), func(t *testing.T) { readDamaged(t, first+i) })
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
	h := newHarness(t, p, 0, defaultTimes)
	body := randomBody(seed, int(size))
	h.put("key", body)
	b := h.blob("key")
	damage := shardtest.RandomDamage(rng, int(p.K), int(p.M), erasure.Geometry{Profile: p, BodyLen: size, CellSize: int(b.CellSize)}.ShardLen())
	for i := range p.N() {
		damage.Apply(i, h.mem(b, i), h.ref(b, i))
	}
	t.Logf("%s, %d bytes:%s", p, size, damage)
	h.expect("key", body)
	for range 3 {
		off := rng.Int64N(size)
		n := 1 + rng.Int64N(size-off)>>rng.IntN(8)
		if got, err := h.read("key", off, n); err != nil || !bytes.Equal(got, body[off:off+n]) {
			t.Fatalf("%d bytes at %d: %v", n, off, err)
		}
	}
	off := rng.Int64N(size)
	placer := &timedPlacer{memPlacer{h: h, mem: make([]byte, size-off), times: make([]uint8, size-off)}}
	if err := h.open("key").WriteRange(t.Context(), placer, off, size-off); err != nil || !bytes.Equal(placer.mem, body[off:]) {
		t.Fatalf("placing the bytes from %d: %v", off, err)
	}
	for i := range p.N() { // a copy needs a write quorum
		h.mem(b, i).SetDown(false)
	}
	if _, err := h.e.Copy(t.Context(), &CopyRequest{SrcBucket: testBucket, SrcKey: "key", DstBucket: testBucket, DstKey: "copy"}); err != nil {
		t.Fatalf("copy: %v", err)
	}
	h.expect("copy", body)
}

// timedPlacer gives a placement up after a while, as the real one does.
type timedPlacer struct{ memPlacer }

func (p *timedPlacer) Place(ctx context.Context, node ident.Node, what *shard.Placement) error {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	return p.memPlacer.Place(ctx, node, what)
}

func TestARowWithTooFewGoodBlocksFailsOnlyTheReadsThatNeedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, defaultTimes)
		const stripe = 2 * shard.BlockSize
		body := randomBody(1, 4*stripe)
		h.put("key", body)
		b := h.blob("key")
		for i, rows := range [][]uint64{{0}, {1, 2}, {0, 2}, {1, 2}} {
			for _, row := range rows {
				h.mem(b, i).Corrupt(h.ref(b, i), row*shard.BlockSize)
			}
		}
		if got, err := h.read("key", 0, 4*stripe); !oerr.Is(err, oerr.Unavailable) || len(got) > 0 {
			t.Errorf("%d bytes and %v, expected %s before the first byte", len(got), err, oerr.Unavailable)
		}
		const n = 2*stripe + shard.BlockSize // ends with the one good block of row 2
		if got, err := h.read("key", 0, n); err != nil || !bytes.Equal(got, body[:n]) {
			t.Errorf("%d of %d bytes: %v", len(got), n, err)
		}
	})
}

func TestScatteredDamageDoesNotWaitForASilentDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, defaultTimes)
		body := randomBody(1, 1<<20)
		h.put("key", body)
		b := h.blob("key")
		h.mem(b, 0).SetFault(shardtest.Hang())
		for i := 1; i < 4; i++ {
			h.mem(b, i).Corrupt(h.ref(b, i), uint64(i)*shard.BlockSize)
		}
		began := time.Now()
		h.expect("key", body)
		if time.Since(began) > h.e.cfg.HedgeMax {
			t.Errorf("the read took %s", time.Since(began))
		}
		h.eventually("the corrupt shards have repair rows", func() bool { return h.pending() == 3 })
	})
}
