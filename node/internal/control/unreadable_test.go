package control

import (
	"context"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
)

// newOutageRig has 2+2 on seven drives. PG i has drives i+1 to i+4, counting round. Use it under synctest:
// on the real clock, a busy machine cuts a count short at countTimeout.
func newOutageRig(t *testing.T, indexed bool, groups ...ident.Group) *lostRig {
	r := newLostRig(t, groups...)
	wide := objecttest.NewSource(erasure.Profile{K: 2, M: 2}, 7).View()
	r.source.Edit(func(v *cluster.View) {
		v.PGs = wide.PGs
		v.Nodes = wide.Nodes
		v.Drives = wide.Drives
	})
	if indexed {
		r.apply(metadata.Command{Op: metadata.OpIndexBlobs})
	}
	return r
}

// putIn stores an object in a PG, with a mask of bad shards.
func (r *lostRig) putIn(key string, pg ident.PG, bad uint32) ident.ID {
	x := &metadata.Blob{ID: ident.New(), PG: pg, K: 2, M: 2, Size: blobSize, Digests: []uint64{1, 1, 1, 1}}
	r.apply(metadata.Command{Op: metadata.OpPut, Key: key,
		Version: &metadata.Version{ID: ident.New(), Size: x.Size, Parts: []metadata.Part{{Size: x.Size, Blob: x}}}})
	for ; bad != 0; bad &= bad - 1 {
		r.apply(metadata.Command{Op: metadata.OpReportBad,
			Reports: []metadata.Report{{Key: key, Blob: x.ID, Index: uint8(bits.TrailingZeros32(bad))}}})
	}
	return x.ID
}

// expectUnreadable compares the list and the count with lines of key, drives and how many are needed.
func (r *lostRig) expectUnreadable(want ...string) {
	r.t.Helper()
	report, _ := r.list()
	var got []string
	var drives []uint32
	for _, o := range report.Unreadable {
		got, drives = append(got, fmt.Sprint(o.Key, " ", o.Drives, " ", o.Needed)), append(drives, o.Drives...)
		if o.Bucket != objecttest.Bucket || o.Size == nil || *o.Size != blobSize {
			r.t.Errorf("%+v lacks its bucket or size", o)
		}
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		r.t.Errorf("with %+v the list has\n%q, want\n%q", r.outage, got, want)
	}
	count := admin.UnreadableObjects{Objects: int64(len(want)), Complete: true, Drives: slices.Compact(slices.Sorted(slices.Values(drives)))}
	if got := r.count(r.lister(), r.outage); (got != nil && !reflect.DeepEqual(*got, count)) || (got == nil && len(want) > 0) {
		r.t.Errorf("with %+v the count is %+v, want %+v", r.outage, got, count)
	}
}

func TestRandomOutagesListExactlyTheObjectsWithTooFewShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed, indexed := range []bool{false, true} { // the index is built after an upgrade
			r, rng := newOutageRig(t, indexed, 1), rand.New(rand.NewPCG(uint64(seed), 0))
			bad := make([]uint32, 400)
			for i := range bad {
				bad[i] = rng.Uint32() & rng.Uint32() & 15
				blob := r.putIn(fmt.Sprintf("%03d", i), ident.PG(i%16), bad[i])
				if bad[i]&1 != 0 && i%3 == 0 {
					r.apply(metadata.Command{Op: metadata.OpRepairDone, Repairs: []metadata.RepairOutcome{{Blob: blob, State: metadata.RepairLost}}})
				}
			}
			for down := range 8 {
				r.outage.Down = nil
				for _, d := range rng.Perm(7)[:down] {
					r.outage.Down = append(r.outage.Down, ident.Drive(d+1))
				}
				var want []string
				for i := range bad {
					good, away := 0, []ident.Drive{}
					for slot, d := range r.source.View().PGs[i%16].Drives {
						switch {
						case bad[i]>>slot&1 != 0:
						case slices.Contains(r.outage.Down, d):
							away = append(away, d)
						default:
							good++
						}
					}
					slices.Sort(away)
					if good < 2 && len(away) > 0 {
						want = append(want, fmt.Sprintf("%03d %d %d", i, away, min(2-good, len(away))))
					}
				}
				r.expectUnreadable(want...)
			}
		}
	})
}

// stores has the shards in a set. It fails the test if it is asked about a drive that is down.
type stores struct {
	shard.Endpoint
	r *lostRig
}

func (r *lostRig) Endpoint(ident.Node, uint64) (shard.Endpoint, string) { return stores{r: r}, "tcp" }

func (d stores) Stat(_ context.Context, ref shard.Ref, _ bool) (shard.Info, error) {
	if slices.Contains(d.r.outage.Down, ref.Drive) {
		d.r.t.Errorf("drive %d is down, and was asked", ref.Drive)
	}
	if d.r.shards[ref.Blob] == ref.Drive {
		return shard.Info{State: shard.StateOK, Digest: 1}, nil
	}
	return shard.Info{State: shard.StateMissing}, nil
}

func TestDrivesAreAskedAboutSlotsThatAreBeingRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t, true, 1)
		r.shards = map[ident.ID]ident.Drive{r.putIn("rebuilt", 0, 0b0011): 7, r.putIn("refilled", 7, 0b0010): 1}
		r.putIn("waits", 0, 0b0011)
		r.putIn("empty", 7, 0b0010)
		r.source.Set(objecttest.Moved(r.source.View(), 0, 3, 7))
		r.outage = outage{Down: []ident.Drive{4}}
		r.expectUnreadable("waits [4] 1")
		r.outage.Refilling = []ident.Drive{1}
		r.expectUnreadable("waits [4] 1", "empty [4] 1")
		r.outage = outage{Down: []ident.Drive{4, 7}} // either may have the shard
		r.expectUnreadable("waits [4 7] 2", "rebuilt [4 7] 2")
		r.source.Edit(func(v *cluster.View) { v.Drives[4].State = cluster.DriveRemoved })
		r.expectUnreadable("waits [7] 1", "rebuilt [7] 1")
	})
}

func TestTheRepairRowsOfAnOutageAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t, true, 1)
		for i := range 3 * scanRows {
			r.putIn(fmt.Sprint(i), 0, 0b1000)
		}
		before := r.Queries.Load()
		if got := r.count(r.lister(), outage{Down: []ident.Drive{4}}); got.Objects != 0 || !got.Complete || r.Queries.Load() != before+2 {
			t.Errorf("%+v after %d queries, want none after 2", got, r.Queries.Load()-before)
		}
	})
}

func TestACountIsReusedOnlyForTheSameOutageAndSaysWhenItIsIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t, true, 1, 2)
		r.putIn("a", 0, 0b0011)
		f := r.lister()
		expect := func(objects int64, took time.Duration, down ...ident.Drive) {
			t.Helper()
			began := time.Now()
			if got := r.count(f, outage{Down: down}); got.Objects != objects || got.Complete || time.Since(began) != took {
				t.Errorf("%+v after %s, want at least %d after %s", got, time.Since(began), objects, took)
			}
		}
		expect(1, countTimeout, 4)
		r.putIn("b", 0, 0b0011)
		expect(1, 0, 4)
		time.Sleep(countLife*countTimeout + 1)
		expect(2, countTimeout, 4)
		expect(0, countTimeout, 5)
		if got := r.count(f, outage{}); got != nil {
			t.Errorf("%+v after the drives returned", got)
		}

		r.outage.Down = []ident.Drive{4}
		r.hangs = func(q *metadata.Query) bool { return q.Op == metadata.QueryRepair }
		if report, _ := r.list(); len(report.Unanswered) != 2 {
			t.Errorf("unanswered groups %+v, want both", report.Unanswered)
		}
	})
}
