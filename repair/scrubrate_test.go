package repair

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/store"
)

func drivesWith(used int64) func() []store.Status {
	return func() []store.Status { return []store.Status{{Used: used}, {Used: used / 2}} }
}

func TestTheScrubRateFollowsTheFullestDriveOfTheCluster(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for name, c := range map[string]struct {
		used, set int64
		interval  time.Duration
		wantMiB   int
		warning   string
	}{
		"a small drive":         {1e12, 0, week, 32, ""},
		"a large drive":         {27e12, 0, week, 85, ""},
		"daily":                 {27e12, 0, 24 * time.Hour, 596, ""},
		"hourly":                {27e12, 0, time.Hour, 1024, "7.0 hours"},
		"a cap that suffices":   {27e12, 64 << 20, week, 64, ""},
		"a cap that is too low": {27e12, 32 << 20, week, 32, "223.5 hours"},
		"no scrub":              {27e12, 0, 0, 32, ""},
	} {
		inMoveRig(t, rigOptions{}, func(r *moveRig) {
			r.config.VerifyInterval, r.config.VerifyRate = c.interval, c.set
			for node, used := range []int64{0, c.used} {
				r.change = func(d *Deps) { d.LocalDrives, d.FillPercent = drivesWith(used), func() int { return 0 } }
				r.restart(ident.Node(node + 2))
			}
			empty, full := r.workers[2].Load(), r.workers[3].Load()
			empty.share(context.Background())
			if got := int(empty.scrubRate()) >> 20; got != c.wantMiB {
				t.Errorf("%s: %d MiB/s, want %d", name, got, c.wantMiB)
			}
			if got := full.ScrubWarning(); (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
				t.Errorf("%s: the warning is %q, want %q", name, got, c.warning)
			}
		})
	}
}

func TestAScrubThatFallsBehindWarnsUntilAPassIsInTime(t *testing.T) {
	const perBlob = 128 * time.Second // its shards have two blocks
	slow := func(c *Config) { c.VerifyInterval, c.VerifyRate = time.Hour, shard.BlockSize/64 }
	inBubble(t, options{config: slow}, func(h *harness) {
		for i := range 70 {
			h.put(fmt.Sprint("key", i), small)
		}
		h.run()
		pass(25 * perBlob)
		if got := h.w.ScrubWarning(); got != "" {
			t.Errorf("within the interval: %s", got)
		}
		pass(5 * perBlob)
		if h.w.ScrubWarning() == "" {
			t.Error("no warning after the interval")
		}
		for i := range 65 {
			h.delete(fmt.Sprint("key", i))
		}
		// Blobs are checked in the order of their random IDs. At worst, this pass has the current one
		// and all five others left. The next is overdue, so it starts at once and checks those five.
		pass((1 + 5 + 5 + 1) * perBlob)
		if got := h.w.ScrubWarning(); got != "" {
			t.Errorf("after a short pass: %s", got)
		}
	})
}

func TestADriveCheckIsBoundByClientsAndNotByTheScrubRate(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.MoveRate = noCap }}, func(h *harness) {
		for i := range 20 {
			h.put(fmt.Sprint("key", i), small)
		}
		h.source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {ID: 1}} })
		h.w.deps.LocalDrives = drivesWith(0)
		check := func() time.Duration {
			began := time.Now()
			if sum, err := h.w.Inventory(context.Background(), 3, func(Tally) {}); err != nil || sum != (Tally{Checked: 20}) {
				t.Errorf("%+v, %v", sum, err)
			}
			return time.Since(began)
		}
		if took := check(); took != 0 {
			t.Errorf("an idle check waited for %s", took)
		}
		h.w.pacer.least, h.w.pacer.load = 0.1, func() float64 { return 0.3 }
		h.nodes.Node(3).SetFault(shardtest.Delay(50*time.Millisecond, shardtest.OpStat))
		if took := check(); took < 9*time.Second || took > 11*time.Second {
			t.Errorf("1 s of reading took %s with a tenth of the time", took)
		}
	})
}
