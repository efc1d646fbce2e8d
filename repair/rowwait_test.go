package repair

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

//test:race-soak
func TestRowsThatWaitAreNotScannedAllTheTime(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.pages.useFull()
		h.nodes.Node(4).SetDown(true)
		for i := range 600 {
			h.put(fmt.Sprint("key", i), 4<<10)
		}
		h.dead.Store(ident.Node(4), true)
		h.router.QueryDelay.Store(int64(time.Second))
		var indexing atomic.Int64
		h.router.AfterQuery(func(q *metadata.Query) {
			if q.Op == metadata.QueryUnindexed {
				indexing.Add(1)
			}
		})
		h.run()
		pass(30 * time.Minute)
		if n := h.router.Queries.Load() - indexing.Load(); n > 30*60/scanShare+100 {
			t.Errorf("%d queries of a second each in 30 minutes", n)
		}
	})
}

func TestAnOutcomeThatCouldNotBeWrittenIsWrittenLater(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.mem(b, 0).Drop(h.ref(b, 0))
		h.report("key", 0)
		var proposals atomic.Int64
		h.router.OnCommand(func(c *metadata.Command) error {
			if c.Op != metadata.OpIndexBlobs {
				proposals.Add(1)
			}
			return oerr.E("test", oerr.OutcomeUnknown, nil)
		})
		h.run()
		h.within(time.Second, "the shard is there", func() bool { return h.has(b, 0) })
		before := proposals.Load()
		pass(time.Minute)
		if h.count().Pending != 1 {
			t.Fatal("the row is gone")
		}
		if n := proposals.Load() - before; n > 6 {
			t.Errorf("%d proposals in a minute: the row did not wait", n)
		}
		h.router.OnCommand(func(*metadata.Command) error { return nil })
		h.within(backoffMax, "the row is gone", h.repaired)
		if r, l := h.w.Metrics.Rebuilt.Load(), h.w.Metrics.Landed.Load(); r != 1 || l < 1 {
			t.Errorf("%d rebuilt, %d landed", r, l)
		}
	})
}
