package repair

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// Slots move and move back while objects come and go, nodes stop, drives slow down, and workers
// restart. With some seeds, profiles are retired and reopened, or the bucket has no PG index.
//
//test:race-soak
func TestRandomMovesNeitherLoseNorLeakAShard(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inRetireRig(t, rigOptions{unindexed: seed%4 == 0}, func(r *retireRig) {
				r.config.CommitAge = 0
				r.restart(1)
				r.fill("first", 30, small)
				var slow atomic.Uint32 // a drive, or 0
				r.nodes.SetFault(func(ctx context.Context, c shardtest.Call) error {
					delay := time.Duration(c.Ref.Blob[15]^c.Ref.Index) * time.Millisecond
					if uint32(c.Ref.Drive) == slow.Load() {
						delay += time.Second
					}
					return shardtest.Delay(delay, shardtest.OpRead, shardtest.OpStat, shardtest.OpDelete)(ctx, c)
				})
				rng := rand.New(rand.NewPCG(seed, 0))
				for step := range 64 {
					if seed%4 >= 2 && step%10 == 5 {
						r.randomRetirement(rng)
					}
					if step%8 == 0 { // the hint may be right, absent or out of date
						before := slow.Swap(rng.Uint32N(rigNodes + 1))
						r.setAside.Store(pickOne(rng, slow.Load(), 0, before))
					}
					r.randomStep(rng, step)
					pass(time.Duration(rng.IntN(3000)) * time.Millisecond)
					r.expectOnHolders()
				}
				r.done()
				r.retired()
				r.within(30*time.Minute, "only live shards are left", func() bool {
					pass(5 * time.Second)
					return r.nodes.Shards() == len(r.bodies)*r.View().Profile.N()
				})
				r.done()
			})
		})
	}
}

// randomRetirement retires the default profile. If a retirement is still running, it may reverse
// that one, or start a second.
func (r *retireRig) randomRetirement(rng *rand.Rand) {
	from := r.View().Profile
	to := pickOne(rng, profile22, profile21, erasure.Profile{K: 3, M: 2})
	if to == from {
		return
	}
	r.exec(cluster.Command{Op: cluster.OpReopenProfile, Profile: to})
	r.convert(to)
}

func (r *moveRig) randomStep(rng *rand.Rand, step int) {
	node := ident.Node(1 + rng.IntN(rigNodes))
	switch rng.IntN(8) {
	case 0:
		r.fill(fmt.Sprint(step, "-"), 4, small)
	case 1:
		keys := slices.Sorted(maps.Keys(r.bodies))
		for _, key := range keys[:min(len(keys), 2)] {
			r.delete(key)
			delete(r.bodies, key)
		}
	case 2:
		r.restart(node)
	case 3:
		r.setDown(node, true)
		pass(time.Duration(rng.IntN(5000)) * time.Millisecond)
		r.setDown(node, false)
	default:
		v := r.View()
		live := selectPGs(v, func(pg *cluster.PG) bool { return pg.State != cluster.PGRetired })
		pg := &v.PGs[pickOne(rng, live[0], live[len(live)-1])] // a retirement's source and target
		slot := rng.IntN(2)
		to := ident.Drive(node)
		if m := pg.Move(uint8(slot)); m != nil && rng.IntN(2) == 0 {
			to = m.Sources[0]
		}
		if !slices.Contains(pg.Drives, to) {
			r.begin(r.slotsOn(pg.Drives[slot], to, cluster.MoveBalance, pg.ID))
		}
	}
}

func (r *moveRig) expectOnHolders() {
	for key := range r.bodies {
		b := r.blob(key)
		if inRetiredPG(r.View(), b) {
			r.t.Fatalf("%q is in the retired placement group %d", key, b.PG)
		}
		for i := range uint8(len(b.Digests)) {
			if b.Missing&(1<<i) == 0 && !slices.ContainsFunc(r.View().PGs[b.PG].Holders(i), func(d ident.Drive) bool {
				data, _ := r.nodes.Node(ident.Node(d)).Data(shard.Ref{Drive: d, Blob: b.ID, Index: i})
				return data != nil
			}) {
				r.t.Fatalf("no holder has shard %d of %q", i, key)
			}
		}
	}
}
