package repair

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// eachDamageSeed runs f with random seeds, or with DAMAGE_SEED.
func eachDamageSeed(t *testing.T, cases uint64, f func(t *testing.T, rng *rand.Rand)) {
	first := rand.Uint64()
	if seed, err := strconv.ParseUint(os.Getenv("DAMAGE_SEED"), 10, 64); err == nil {
		first, cases = seed, 1
	}
	for i := range cases {
		t.Run(fmt.Sprint("DAMAGE_SEED=", first+i), func(t *testing.T) { f(t, rand.New(rand.NewPCG(first+i, 0))) })
	}
}

// damageAtRandom damages the shards of an object.
func (h *harness) damageAtRandom(key string, rng *rand.Rand) *shardtest.Damage {
	b := h.blob(key)
	geo, err := geometry(b)
	if err != nil {
		h.t.Fatal(err)
	}
	damage := shardtest.RandomDamage(rng, int(b.K), int(b.M), geo.ShardLen())
	for i := range b.Digests {
		damage.Apply(i, h.mem(b, i), h.ref(b, i))
	}
	h.t.Logf("%s, %d bytes:%s", geo.Profile, b.Size, damage)
	return damage
}

//test:race-soak
func TestShardsAreRebuiltWheneverEachRowHasKGoodBlocks(t *testing.T) {
	profiles := []erasure.Profile{{K: 1, M: 1}, {K: 1, M: 2}, {K: 2, M: 1}, {K: 2, M: 2}, {K: 4, M: 2}, {K: 5, M: 3}}
	eachDamageSeed(t, 30, func(t *testing.T, rng *rand.Rand) {
		inBubble(t, options{profile: profiles[rng.IntN(len(profiles))]}, func(h *harness) {
			body := h.put("key", 1+rng.IntN([]int{300 << 10, 3 << 20}[rng.IntN(2)]))
			b, damage := h.blob("key"), h.damageAtRandom("key", rng)
			for i := range b.Digests {
				if damage.Answers(i) {
					h.report("key", i)
				}
			}
			h.run()
			h.within(5*time.Minute, "the rows are gone", h.repaired)
			for i := range b.Digests {
				if damage.Answers(i) && !h.has(b, i) {
					t.Errorf("shard %d is not as it was committed", i)
				}
			}
			if n := h.w.Metrics.Lost.Load(); n != 0 {
				t.Errorf("%d shards were reported lost: %s", n, h.events.text())
			}
			h.expect("key", body)
			pass(0) // the reads that were not waited for give their memory back
		})
	})
}

func TestAShardIsMovedWheneverEachRowHasKGoodBlocks(t *testing.T) {
	eachDamageSeed(t, 15, func(t *testing.T, rng *rand.Rand) {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.put("key", 1+rng.IntN(3<<20))
			b, slot := r.blob("key"), rng.IntN(profile22.N())
			r.damageAtRandom("key", rng)
			r.begin(r.slotsOn(r.ref(b, slot).Drive, ident.Drive(rigNodes), cluster.MoveDrain, b.PG))
			r.within(10*time.Minute, "the move ends", func() bool { return r.moving() == 0 })
			if !r.has(b, slot) || r.count().Lost != 0 {
				t.Errorf("shard %d did not arrive: %s", slot, r.events.text())
			}
		})
	})
}

// With 2+1, the second row of shard 0 can only come from the damaged shard 0 itself, and the other way round.
func TestARebuildKeepsTheGoodBlocksOfItsShardOnARealDrive(t *testing.T) {
	p := erasure.Profile{K: 2, M: 1}
	nodes := newRealNodes(t, p.N())
	h := newHarness(t, options{profile: p, stores: nodes})
	t.Cleanup(h.close)
	bodies := map[string][]byte{"segment": h.put("segment", 300<<10), "file": h.put("file", 5<<20)}
	stat := func(b *metadata.Blob, i int) (shard.Info, error) {
		ep, _ := nodes.Endpoint(h.w.drive(b, uint8(i)).Node, 0)
		return ep.Stat(t.Context(), h.ref(b, i), true)
	}
	for key := range bodies {
		for i := range 2 {
			info, err := stat(h.blob(key), i)
			if err != nil {
				t.Fatal(err)
			}
			file, err := os.OpenFile(info.Path, os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			_, err = file.WriteAt([]byte("rotten bytes"), int64(info.Offset+shard.Align+uint64(i)*(info.Length-shard.Align)))
			if err = errors.Join(err, file.Close()); err != nil {
				t.Fatal(err)
			}
			if info, _ := stat(h.blob(key), i); info.State != shard.StateCorrupt {
				t.Fatalf("shard %d of %s is %s after the damage", i, key, info.State)
			}
			h.report(key, i)
		}
		h.expect(key, bodies[key])
	}
	h.run()
	testwait.Until(t, "the rows are gone", func() bool { return h.count().Pending == 0 })
	for key := range bodies {
		for i := range p.N() {
			if info, err := stat(h.blob(key), i); err != nil || info.State != shard.StateOK {
				t.Errorf("shard %d of %s is %s: %v; %s", i, key, info.State, err, h.events.text())
			}
		}
	}
}
