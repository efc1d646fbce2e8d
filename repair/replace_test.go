package repair

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// replaced formats drive 3 again, under a new map. The span is not told.
func (h *harness) replaced() {
	h.nodes.Node(3).Format(3)
	h.source.Edit(func(v *cluster.View) {
		v.Drives[3].Incarnation++
		v.Epoch++
		v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {ID: 1}}
	})
}

// raise does what the leader of group 0 does then.
func (h *harness) raise() {
	h.t.Helper()
	cmd := &metadata.Command{Op: metadata.OpSetMinEpoch, MinEpoch: h.source.View().Epoch}
	if _, err := h.router.CommandByID(context.Background(), h.bucket(), cmd); err != nil {
		h.t.Error(err)
	}
}

func TestAShardThatLandedOnADriveThatIsReplacedMeanwhileIsRebuiltOnTheNewOne(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		for i := range b.Digests {
			if h.ref(b, i).Drive == 3 {
				h.report("key", i) // which is wrong: the shard is there, and lands
			}
		}
		old := h.source.View()
		h.router.OnCommand(func(c *metadata.Command) error {
			if c.Op == metadata.OpLanded { // on its way while the drive is replaced, and this node does not know yet
				h.router.OnCommand(func(c *metadata.Command) error { return nil })
				h.replaced()
				h.raise()
				next := h.source.View()
				h.source.Set(old)
				time.AfterFunc(10*time.Second, func() { h.source.Set(next) })
			}
			return nil
		})
		h.run()
		h.within(10*time.Minute, "the row is gone", h.repaired)
		if n := h.w.Metrics.Rebuilt.Load(); n != 1 {
			t.Errorf("%d rebuilt, expected one", n)
		}
		h.whole("key")
	})
}

func TestOnlyLandingsOfDrivesAsTheMapHasThemAreProposed(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		var got []metadata.Landing
		h.router.OnCommand(func(c *metadata.Command) error {
			if got = c.Landings; c.Epoch != 8 {
				t.Errorf("vouched for by map epoch %d, expected 8", c.Epoch)
			}
			return nil
		})
		h.replaced()
		p := &proposal{bucket: h.bucket()}
		p.cmd = metadata.Command{Op: metadata.OpLanded, Landings: []metadata.Landing{ // in placement group 0
			{Key: "a", Index: 2, Drive: 3, Incarnation: 1}, {Key: "b", Index: 2, Drive: 3, Incarnation: 2},
			{Key: "c", Index: 3, Drive: 4, Incarnation: 1}, {Key: "d", Drive: 9, Incarnation: 1}}}
		if err := h.w.land(context.Background(), p); !oerr.Is(err, oerr.StaleEpoch) {
			t.Errorf("two were left out, and the answer is %v", err)
		}
		if len(got) != 2 || got[0].Key != "b" || got[1].Key != "c" {
			t.Errorf("proposed %+v, expected those of the second incarnation and of drive 4", got)
		}
	})
}

func TestARefillWaitsUntilSpansRefuseTheOldMap(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", 20<<10)
		h.replaced()
		began := time.Now()
		if _, err := h.w.Refill(context.Background(), 3, 2, Place{}, func(Tally, Place) {}); !oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), "minimum map epoch") {
			t.Fatalf("%v, expected to wait for the minimum epoch", err)
		}
		if took := time.Since(began); took < fenceWait || h.count().Pending != 0 {
			t.Errorf("gave up after %s with %d repair rows", took, h.count().Pending)
		}
		time.AfterFunc(5*time.Second, h.raise)
		sum, err := h.w.Refill(context.Background(), 3, 2, Place{}, func(Tally, Place) {})
		if want := (Tally{Checked: 1, Bad: 1}); err != nil || sum != want || h.count().Pending != 1 {
			t.Errorf("%+v, %v with %d repair rows, expected %+v", sum, err, h.count().Pending, want)
		}
		if _, err := h.w.Refill(context.Background(), 3, 3, Place{}, func(Tally, Place) {}); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("an incarnation that the map does not have: %v", err)
		}
	})
}

// At 64 KiB a second an hour would not do for one shard of each object.
func TestARefillIsNotHeldUpByTheVerifyRateAndGoesOnWhereItWas(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyRate = 64 << 10 }}, func(h *harness) {
		const objects = 600
		for i := range objects {
			h.put(fmt.Sprint("key", i), 16<<10)
		}
		h.replaced()
		h.raise()
		began := time.Now()
		var at Place
		pages := 0
		ctx, cancel := context.WithCancel(context.Background())
		first, err := h.w.Refill(ctx, 3, 2, Place{}, func(_ Tally, p Place) {
			if at, pages = p, pages+1; pages == 2 {
				cancel() // the node ends
			}
		})
		if err == nil || first.Checked == 0 || first.Checked >= objects {
			t.Fatalf("%+v, %v, expected to be cut short", first, err)
		}
		rest, err := h.w.Refill(context.Background(), 3, 2, at, func(_ Tally, p Place) { at = p })
		if err != nil || first.Bad+rest.Bad != objects || h.count().Pending != objects {
			t.Errorf("%+v and then %+v, %v with %d repair rows, expected %d", first, rest, err, h.count().Pending, objects)
		}
		if again, err := h.w.Refill(context.Background(), 3, 2, at, func(Tally, Place) {}); err != nil || again.Checked != 0 {
			t.Errorf("from the end: %+v, %v", again, err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("took %s", took)
		}
	})
}

//test:race-soak
func TestAnInventoryChargesABlockForAShardThatIsNotThere(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyRate = 1 << 20 }}, func(h *harness) {
		const objects = 64
		for i := range objects {
			h.put(fmt.Sprint("key", i), 1<<20) // 512 KiB on each drive
		}
		h.source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {ID: 1}} })
		took := func() time.Duration {
			began := time.Now()
			if _, err := h.w.Inventory(context.Background(), 3, func(Tally) {}); err != nil {
				t.Error(err)
			}
			return time.Since(began)
		}
		if d := took(); d < 31*time.Second || d > 33*time.Second {
			t.Errorf("32 MiB at 1 MiB a second took %s", d)
		}
		h.nodes.Node(3).Format(3)
		h.source.Edit(func(v *cluster.View) { v.Drives[3].Incarnation++ })
		if d := took(); d < 3*time.Second || d > 5*time.Second {
			t.Errorf("%d blocks of 64 KiB at 1 MiB a second took %s", objects, d)
		}
	})
}

//test:race-soak
func TestBlobsWithinTheirGraceAreNoOrphans(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyInterval = time.Minute }}, func(h *harness) {
		for i := range 20 {
			h.put(fmt.Sprint("deleted", i), 20<<10)
			h.put(fmt.Sprint("overwritten", i), 20<<10)
		}
		for i := range 20 {
			h.delete(fmt.Sprint("deleted", i))
			h.put(fmt.Sprint("overwritten", i), 20<<10)
		}
		h.run()
		pass(10 * time.Minute)
		if n := h.nodes.Node(1).Shards(); n != 60 || h.garbage() != 40 {
			t.Errorf("%d shards and %d garbage rows within the grace, expected 60 and 40", n, h.garbage())
		}
		h.within(20*time.Minute, "the rows are gone", func() bool { return h.garbage() == 0 })
		if n := h.nodes.Node(1).Shards(); n != 20 || h.w.Metrics.Orphans.Load() != 0 {
			t.Errorf("%d shards and %d orphans after the grace, expected 20 and none", n, h.w.Metrics.Orphans.Load())
		}
		prefix, marks := "", 0
		for _, k := range slices.Sorted(maps.Keys(h.router.Rows())) {
			if strings.HasPrefix(k, "x") && prefix == "" {
				prefix = k[:1+16+2] // bucket, and the empty start of its span
			}
			if prefix != "" && strings.HasPrefix(k, prefix+"a") {
				marks++
			}
		}
		if prefix == "" || marks != 0 {
			t.Errorf("%d abandon marks under %q, which stay for ever", marks, prefix)
		}
	})
}
