package repair

import (
	"testing"
	"time"

	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
)

// newClusterClock returns node 1's clock in a cluster of five. The peers' clocks are ahead of it by offset.
func newClusterClock(offset time.Duration, peers ...ident.Node) *medianclock.Clock {
	began := time.Now()
	clock := medianclock.New(1, func() (int64, int64) { return time.Now().UnixMilli(), time.Since(began).Milliseconds() })
	clock.SetSize(5)
	for _, peer := range peers {
		clock.Record(peer, time.Now().Add(offset).UnixMilli())
	}
	return clock
}

func TestGarbageKeepsItsGraceWhateverTheLeadersClockShows(t *testing.T) {
	for _, offset := range []time.Duration{-time.Hour, time.Hour} {
		inBubble(t, options{}, func(h *harness) {
			h.w.deps.Clock = newClusterClock(offset, 2, 3, 4, 5)
			h.router.Ahead.Store(int64(offset))
			h.put("key", 20<<10)
			h.run()
			pass(20 * time.Minute)
			h.delete("key")
			pass(14 * time.Minute)
			if n := h.nodes.Shards(); n != 4 {
				t.Fatalf("with peers %s ahead, %d shards are left before the grace has passed", offset, n)
			}
			h.within(4*time.Minute, "the row is gone", func() bool { return h.garbage() == 0 })
		})
	}
}

func TestLifecycleWaitsUntilHalfOfTheNodesConfirmTheTime(t *testing.T) {
	withLifecycleRig(t, func(_ *testing.T, r *lifecycleRig) {
		clock := newClusterClock(0, 2)
		r.w.deps.Clock = clock
		r.fill(testBucket, "a/", 5)
		r.setRules(testBucket, "<Prefix>a/</Prefix>"+expireAtOnce)
		r.run()
		pass(time.Minute)
		r.expectVersions(testBucket, 5)
		clock.Record(3, time.Now().UnixMilli())
		pass(5 * time.Minute)
		r.expectVersions(testBucket, 0)
	})
}
