package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/blob/rebuildtime"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// handle replaces one handler of a node.
func (r *moveRig) handle(node ident.Node, m wire.Method, h wire.Handler) {
	w := *r.workers[node].Load()
	w.handlers = maps.Clone(w.handlers)
	w.handlers[m] = h
	r.workers[node].Store(&w)
}

// replaceDrive has the leader find a repair row for each of a drive's shards.
func (r *moveRig) replaceDrive(d ident.Drive) {
	r.workers[1].Load().stop()
	r.refill(d)
	r.restart(1)
}

func TestANodeRefillsItsOwnDrive(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 20, small)
		r.replaceDrive(3)
		r.within(time.Second, "the rows end", r.repaired)
		r.clean()
		if n := r.workers[3].Load().Metrics.Rebuilt.Load(); n != 20 {
			t.Errorf("node 3 rebuilt %d of 20 shards", n)
		}
	})
}

func TestARowDoesNotLandIfTheReplyIsLostOrTheDriveIsReplacedBeforeIt(t *testing.T) {
	for _, lost := range []bool{false, true} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.fill("key", 1, small)
			serve := r.workers[3].Load().handlers[wire.MethodRepairShards]
			r.handle(3, wire.MethodRepairShards, func(ctx context.Context, p wire.Peer, req []byte) ([]byte, error) {
				r.handle(3, wire.MethodRepairShards, serve)
				if lost {
					return nil, oerr.Errorf("test", oerr.Unavailable, "the connection broke")
				}
				reply, err := serve(ctx, p, req)
				r.nodes.Node(3).Format(3)
				r.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 3, Incarnation: 3, UUID: ident.New()}})
				return reply, err
			})
			r.replaceDrive(3)
			r.within(time.Minute, "the row ends", r.repaired)
			r.clean()
		})
	}
}

func TestTheRowsOfAFullDriveOnAnotherNodeAreOnlyProbed(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 40, small)
		drive := r.nodes.Node(3)
		drive.SetFault(shardtest.Fail(oerr.DriveFull, shardtest.OpCreate))
		r.replaceDrive(3)
		pass(time.Second)
		before := drive.Calls(shardtest.OpCreate)
		pass(time.Minute)
		if n := drive.Calls(shardtest.OpCreate) - before; n > 10 {
			t.Errorf("%d writes to a full drive in a minute", n)
		}
		drive.SetFault(nil)
		r.within(2*backoffMax, "the rows end", r.repaired)
	})
}

func TestTheInventoriesOfANodeProposeOneAtATime(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", small)
		h.nodes.Node(2).Format(2)
		h.source.Edit(func(v *cluster.View) { v.Drives[2].Incarnation++ })
		h.replaced()
		h.raise()
		h.router.CommandDelay.Store(int64(time.Second))
		began := time.Now()
		var wg sync.WaitGroup
		for _, d := range []ident.Drive{2, 3} {
			wg.Go(func() {
				if _, err := h.w.Refill(h.t.Context(), d, 2, Place{}, func(Tally, Place) {}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if took := time.Since(began); took != 2*time.Second || h.count().Pending != 2 {
			t.Errorf("%d rows after %s, expected two commands of a second each", h.count().Pending, took)
		}
	})
}

// largeBucket makes up the rows of a large bucket, and is also the drives that they are sent to.
// Those have every shard, but take as long to verify it as a rebuild would.
type largeBucket struct {
	router.API
	shard.Endpoint
	r       *moveRig
	cost    func(*rand.Rand) time.Duration // of a shard
	repairs bool                           // drives 2 to 4 have repair rows
	landed  sync.Map                       // rowID
	busy    [rigNodes + 1]atomic.Int64     // streams
}

const (
	largeBucketBlobs = 20_000
	metadataLatency  = 5 * time.Millisecond
)

func (b *largeBucket) GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if q.Op != metadata.QueryPGBlobs && (q.Op != metadata.QueryRepair || !b.repairs) {
		return b.API.GroupQuery(ctx, g, q)
	}
	retry.Pause(ctx, metadataLatency)
	a := &metadata.Answer{}
	i, _ := strconv.Atoi(q.After)
	for ; i < largeBucketBlobs && len(a.Blobs)+len(a.Repairs) < q.Max; i++ {
		blob := metadata.Blob{K: 2, M: 2, CellSize: shard.BlockSize, Size: 2 << 30, Digests: []uint64{1, 1, 1, 1}}
		binary.BigEndian.PutUint64(blob.ID[:], uint64(i+1))
		index := uint8(slices.Index(b.r.View().PGs[0].Drives, ident.Drive(2+i%3)))
		if !b.repairs {
			a.Blobs = append(a.Blobs, metadata.BlobRef{Blob: blob, Bucket: b.r.bucket()})
		} else if _, landed := b.landed.Load(rowID{blob.ID, index}); !landed {
			a.Repairs = append(a.Repairs, metadata.RepairRow{Blob: blob, Index: index, Bucket: b.r.bucket(), Priority: 1, Checked: true})
		}
	}
	a.Truncated, a.Next = i < largeBucketBlobs, fmt.Sprintf("%09d", i)
	return a, nil
}

func (b *largeBucket) CommandByID(ctx context.Context, _ ident.ID, c *metadata.Command) (metadata.Result, error) {
	retry.Pause(ctx, 3*metadataLatency)
	for _, l := range c.Landings {
		b.landed.Store(rowID{l.Blob, l.Index}, true)
	}
	return metadata.Result{}, nil
}

// Stat takes a minute on drives 4 and 7.
func (b *largeBucket) Stat(ctx context.Context, ref shard.Ref, verify bool) (shard.Info, error) {
	if verify {
		cost := b.cost(rand.New(rand.NewPCG(1, binary.BigEndian.Uint64(ref.Blob[:]))))
		if ref.Drive == 4 || ref.Drive == 7 {
			cost = time.Minute
		}
		b.busy[ref.Drive].Add(1)
		defer b.busy[ref.Drive].Add(-1)
		retry.Pause(ctx, cost)
	}
	return shard.Info{State: shard.StateOK, Digest: 1}, ctx.Err()
}

// A stream writes 32 MiB/s, so a shard of 0.6 MiB takes 20 ms, and one of 160 MiB takes 5 s.
//
//test:race-soak
func TestOneLeaderKeepsTargetsBusyBesideASlowOne(t *testing.T) {
	const streams, samples = 64, 100
	for name, tc := range map[string]struct {
		largeShare float64
		watch      time.Duration
	}{"small": {0, time.Second / 2}, "mixed": {0.1, 15 * time.Second}} {
		for _, repairs := range []bool{false, true} {
			inMoveRig(t, rigOptions{}, func(r *moveRig) {
				b := &largeBucket{API: r.router, Endpoint: everyShard{}, r: r, repairs: repairs}
				b.cost = func(random *rand.Rand) time.Duration {
					mean := 20 * time.Millisecond
					if random.Float64() < tc.largeShare {
						mean = 5 * time.Second
					}
					return mean/2 + time.Duration(random.Int64N(int64(mean)))
				}
				r.config.Concurrency = streams
				r.change = func(d *Deps) { d.Router, d.Dialer = b, dialerOf{b} }
				fast := b.busy[2:4]
				r.workers[1].Load().stop()
				if !repairs {
					fast = b.busy[5:7]
					r.begin(r.slotsOn(2, 5, cluster.MoveRebuild), r.slotsOn(3, 6, cluster.MoveRebuild), r.slotsOn(4, 7, cluster.MoveRebuild))
				}
				for node := ident.Node(2); node <= rigNodes; node++ {
					r.restart(node)
					r.workers[node].Load().mover.fences.since(ident.Drive(node), r.View().Epoch)
				}
				pass(deleteWindow)
				r.restart(1)
				var busy int64
				for range samples {
					pass(tc.watch / samples)
					busy += fast[0].Load() + fast[1].Load()
				}
				used := float64(busy) / (2 * streams * samples)
				t.Logf("%s shards, repair rows %t: %.2f of the streams were busy", name, repairs, used)
				if used < 0.8 {
					t.Error("expected at least 0.8")
				}
			})
		}
	}
}

func TestASlowUrgentRebuildDoesNotHoldUpThoseOfOtherNodes(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.begin(r.slotsOn(3, 7, cluster.MoveBalance, 0))
		r.done()
		r.fill("key", 80, small)
		r.nodes.Node(5).SetFault(shardtest.Hang(shardtest.OpCommit))
		r.nodes.Node(6).SetFault(shardtest.Delay(10*time.Millisecond, shardtest.OpCommit))
		r.markOut(4)
		r.markOut(7) // PG 0 has no parity left
		r.begin(r.slotsOn(4, 5, cluster.MoveRebuild, 0), r.slotsOn(4, 6, cluster.MoveRebuild, 1, 2, 3))
		r.within(5*time.Second, "the moves to node 6 end", func() bool { return r.moving() == 1 })
	})
}

func TestATargetLooksUpTheBlobsOfABatchTogether(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("key", minBatchShards, small)
		var lookups atomic.Int64
		r.router.AfterQuery(func(q *metadata.Query) {
			if q.Op == metadata.QueryBlobRows {
				lookups.Add(1)
			}
		})
		r.drain(4, 5)
		r.clean()
		if lookups.Load() != 1 {
			t.Errorf("%d lookups for one batch", lookups.Load())
		}
	})
}

func TestTheCursorStaysBeforeABatchThatLaterOnesOvertake(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key", 40, small)
		serve := r.workers[5].Load().handlers[wire.MethodMoveShards]
		var held atomic.Bool
		r.handle(5, wire.MethodMoveShards, func(ctx context.Context, p wire.Peer, req []byte) ([]byte, error) {
			if held.CompareAndSwap(false, true) {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return serve(ctx, p, req)
		})
		r.drain(4, 5)
		pass(5 * time.Second)
		if r.shardsOn(5) < 40-maxStepPages || r.moving() != rigPGs {
			t.Errorf("%d shards have moved, and %d moves are left", r.shardsOn(5), r.moving())
		}
		r.restart(1)
		r.clean()
	})
}

func TestTheEstimateIsCloseToTheTimeUntilFullRedundancy(t *testing.T) {
	for name, start := range map[string]func(*moveRig){
		"refill": func(r *moveRig) { r.replaceDrive(3) },
		"rebuild on a slow and a fast node": func(r *moveRig) {
			r.markOut(3)
			r.markOut(4)
			r.begin(r.slotsOn(3, 5, cluster.MoveRebuild), r.slotsOn(4, 6, cluster.MoveRebuild))
		},
	} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.pages.useFull()
			r.fill("key", 100, small)
			r.nodes.SetFault(shardtest.Delay(3*time.Second, shardtest.OpCommit))
			r.nodes.Node(6).SetFault(shardtest.Delay(time.Second, shardtest.OpCommit))
			start(r)
			estimate := func() (float64, bool) {
				reports := []rebuildtime.Report{r.workers[1].Load().RebuildReport()}
				return rebuildtime.Estimate(r.View(), reports, r.count().Pending, 1<<30)
			}
			pass(time.Second / 2)
			if seconds, partial := estimate(); seconds != 0 || !partial {
				t.Errorf("%s: %.0f s and partial %t before the first shard", name, seconds, partial)
			}
			pass(20 * time.Second)
			seconds, partial := estimate()
			took := r.within(time.Hour, "the work ends", func() bool { return r.moving() == 0 && r.repaired() })
			if ratio := seconds / took.Seconds(); partial || ratio < 0.75 || ratio > 1.25 {
				t.Errorf("%s: estimated %.0f s, partial %t, and took %s", name, seconds, partial, took)
			}
		})
	}
}

func FuzzRowsRequest(f *testing.F) {
	blob := metadata.Blob{ID: ident.ID{1}, K: 2, M: 1, CellSize: shard.BlockSize, Size: small, Digests: []uint64{1, 2, 3}}
	jobs := []*job{{group: 3, overdue: true, row: metadata.RepairRow{Blob: blob, Index: 2, Key: "key", Priority: 1, Checked: true}}}
	seed := encodeRowsRequest(9, jobs)
	if epoch, back, err := decodeRowsRequest(seed); err != nil || epoch != 9 || !reflect.DeepEqual(back, jobs) {
		f.Fatalf("the request changed: %v", err)
	}
	f.Add(seed)
	f.Add(seed[:rowsHeadBytes+1])
	f.Fuzz(func(t *testing.T, data []byte) {
		epoch, jobs, err := decodeRowsRequest(data)
		if err != nil {
			return
		}
		again, back, err := decodeRowsRequest(encodeRowsRequest(epoch, jobs))
		if err != nil || again != epoch || !reflect.DeepEqual(back, jobs) {
			t.Fatalf("the request changed when it was encoded again: %v", err)
		}
	})
}
