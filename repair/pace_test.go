package repair

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
)

// A pass takes as long as the fullest drive needs at the rate, however many drives there are; of a node that leads a part of
// the groups it takes that part of the rate, and the others' passes take the rest.
//
//test:race-soak
func TestTheVerifyRateIsOfEachDriveAndOfAllNodesTogether(t *testing.T) {
	for _, c := range []struct {
		groups   int
		min, max time.Duration
	}{{1, 31 * time.Second, 50 * time.Second}, {4, 125 * time.Second, 170 * time.Second}} {
		inBubble(t, options{config: func(c *Config) { c.VerifyInterval, c.VerifyRate = time.Hour, 1<<20 }}, func(h *harness) {
			h.pages.useFull()
			for i := range 64 {
				h.put(fmt.Sprint("key", i), 1<<20) // 512 KiB on each drive, so 32 MiB
			}
			h.source.Edit(func(v *cluster.View) {
				v.Groups = map[ident.Group]*cluster.Group{0: {}}
				for g := range ident.Group(c.groups) {
					v.Groups[g+1] = &cluster.Group{ID: g + 1}
				}
			})
			if took, oldest := h.w.VerifyLag(); took != 0 || oldest != 0 {
				t.Errorf("before the start the last pass took %s, and the oldest check was %s ago", took, oldest)
			}
			h.run()
			pass(20 * time.Second)
			if took, oldest := h.w.VerifyLag(); took != 0 || oldest != 20*time.Second {
				t.Errorf("in the first pass: %s and %s, expected 0 and 20 s", took, oldest)
			}
			h.within(10*time.Minute, "all were checked", func() bool { took, _ := h.w.VerifyLag(); return took > 0 })
			took, oldest := h.w.VerifyLag()
			if took < c.min || took > c.max || oldest < took || oldest > took+time.Second {
				t.Errorf("led 1 of %d groups: the pass took %s, expected %s to %s; the oldest check is %s ago", c.groups, took, c.min, c.max, oldest)
			}
			if n := h.w.Metrics.VerifiedShards.Load(); n != 256 {
				t.Errorf("%d shards were checked, expected 256", n)
			}
			pass(30 * time.Minute)
			if _, later := h.w.VerifyLag(); later != oldest+30*time.Minute {
				t.Errorf("half an hour after %s the oldest check is %s ago", oldest, later)
			}
		})
	}
}

func TestOfAGroupThatIsLedElsewhereNothingIsTold(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyInterval = time.Hour }}, func(h *harness) {
		var elsewhere atomic.Bool
		h.w.deps.Leads = func() []ident.Group {
			if elsewhere.Load() {
				return nil
			}
			return []ident.Group{1}
		}
		h.put("key", 20<<10)
		h.run()
		pass(time.Minute)
		if _, oldest := h.w.VerifyLag(); oldest != time.Minute {
			t.Errorf("the oldest check is %s ago", oldest)
		}
		elsewhere.Store(true)
		pass(time.Minute)
		if took, oldest := h.w.VerifyLag(); took != 0 || oldest != 0 {
			t.Errorf("led elsewhere: %s and %s", took, oldest)
		}
	})
}

func TestShardsThatCouldNotBeCheckedAreCountedApart(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.VerifyInterval = time.Hour }}, func(h *harness) {
		h.put("key", 20<<10)
		h.nodes.Node(3).SetDown(true)
		h.run()
		pass(time.Minute)
		m := &h.w.Metrics
		if v, u, b := m.VerifiedShards.Load(), m.UnknownShards.Load(), m.BadShards.Load(); v != 3 || u != 1 || b != 0 {
			t.Errorf("%d verified, %d unknown, %d bad, expected 3, 1 and none", v, u, b)
		}
	})
}

func TestABookedDriveDelaysOnlyItself(t *testing.T) {
	var p driveClocks
	now := time.Now()
	for i, c := range []struct {
		drive      ident.Drive
		after      time.Duration
		cost, want time.Duration
	}{{1, 0, 3 * time.Second, 0}, {1, 0, time.Second, 3 * time.Second}, {2, 0, time.Second, 0}, {1, time.Second, time.Second, 3 * time.Second},
		{1, time.Hour, time.Second, 0}} {
		if got := p.book(c.drive, c.cost, now.Add(c.after)); got != c.want {
			t.Errorf("booking %d of drive %d: waits %s, expected %s", i, c.drive, got, c.want)
		}
	}
}
