package repair

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/router"
)

func (r *moveRig) indexed() bool {
	a, err := r.router.GroupQuery(context.Background(), 1, &metadata.Query{Op: metadata.QueryUnindexed})
	return err == nil && len(a.Spans) == 0
}

func refuseIndexing(c *metadata.Command) error {
	if c.Op == metadata.OpIndexBlobs {
		return oerr.Errorf("test", oerr.Unavailable, "no leader")
	}
	return nil
}

// pgWatcher counts the blobs of each PG that queries return.
type pgWatcher struct {
	router.API
	seen *[rigPGs]atomic.Int64
}

func (w pgWatcher) GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	a, err := w.API.GroupQuery(ctx, g, q)
	if err == nil {
		for _, b := range a.Blobs {
			w.seen[b.Blob.PG].Add(1)
		}
	}
	return a, err
}

func TestAMoveItsProgressAndAnInventoryReadOnlyTheirPGs(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		var seen [rigPGs]atomic.Int64
		r.change = func(d *Deps) { d.Router = pgWatcher{d.Router, &seen} }
		r.restart(1)
		r.fill("key", 80, small)
		var shards [rigPGs]int64
		for key := range r.bodies {
			shards[r.blob(key).PG]++
		}
		r.set(cluster.SettingRebalance, cluster.RebalancePaused)
		for pg := range ident.PG(2) { // the first count does not have the second PG
			r.begin(r.slotsOn(4, 5, cluster.MoveDrain, pg))
			pass(roundInterval / 2)
			if p := r.progress(); !p.Counted || p.TotalBytes != (shards[0]+int64(pg)*shards[1])*small/2 {
				t.Errorf("with %d moves: %+v; the PGs have %v shards", pg+1, p, shards)
			}
		}
		r.set(cluster.SettingRebalance, "")
		r.clean()
		tally, err := r.workers[1].Load().Inventory(context.Background(), 5, func(Tally) {})
		if want := (Tally{Checked: shards[0] + shards[1]}); err != nil || tally != want {
			t.Errorf("inventory %+v, %v; want %+v", tally, err, want)
		}
		if others := seen[2].Load() + seen[3].Load(); others != 0 || seen[0].Load() == 0 {
			t.Errorf("read %d blobs of other PGs and %d of the first", others, seen[0].Load())
		}
	})
}

func TestAMoveNeedsNoIndexAndIndexingSurvivesFailures(t *testing.T) {
	inMoveRig(t, rigOptions{unindexed: true}, func(r *moveRig) {
		r.fill("key", indexStepBlobs+1, small)
		r.begin(r.slotsOn(4, 5, cluster.MoveDrain, 0))
		r.done()
		if spans, known := r.workers[1].Load().unindexed(); !known || spans != 1 {
			t.Fatalf("%d unindexed spans (known: %t), want 1", spans, known)
		}
		var commands atomic.Int64
		r.router.OnCommand(func(c *metadata.Command) error {
			if c.Op == metadata.OpIndexBlobs && commands.Add(1) == 2 {
				return oerr.Errorf("test", oerr.Unavailable, "no leader")
			}
			return nil
		})
		r.within(time.Minute, "no span is unindexed", func() bool {
			spans, known := r.workers[1].Load().unindexed()
			return known && spans == 0
		})
		pass(3 * roundMax)
		if commands.Load() != 3 || !r.indexed() {
			t.Errorf("%d commands, want two and one that failed", commands.Load())
		}
	})
}

// The pass keeps its cursor while the index becomes complete.
func TestAPassContinuesWhenTheIndexIsCompleted(t *testing.T) {
	inMoveRig(t, rigOptions{unindexed: true}, func(r *moveRig) {
		r.fill("key", 20, small)
		var sent atomic.Int64
		complete := func(_ ident.Node, shards []moveShard) {
			if sent.Add(int64(len(shards))) == int64(len(shards)) {
				r.router.OnCommand(func(*metadata.Command) error { return nil })
				for !r.indexed() {
					retry.Pause(context.Background(), roundInterval/4)
				}
			}
		}
		r.onCall.Store(&complete)
		r.drain(4, 5)
		r.clean()
		if sent.Load() != int64(len(r.bodies)) {
			t.Errorf("sent %d shards of %d", sent.Load(), len(r.bodies))
		}
	})
}

func TestAWaitingRebuildNamesAnObject(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		r.fill("key\n", 1, small)
		for node := range ident.Node(3) {
			r.nodes.Node(node + 2).SetDown(true)
		}
		r.markOut(4)
		r.begin(r.slotsOn(4, 5, cluster.MoveRebuild))
		want := fmt.Sprintf("too few drives of placement group %d answer (object %q in bucket %s)",
			r.blob("key\n0").PG, "key\n0", testBucket)
		r.within(time.Minute, "the progress names the object", func() bool {
			return slices.ContainsFunc(r.progress().Waiting, func(why string) bool { return strings.HasSuffix(why, want) })
		})
	})
}
