package repair

import (
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Cancelling a writer is a delete, which may arrive just after the shard was sealed.
func TestOnlyTheStuckPutOfARepairableShardIsCancelled(t *testing.T) {
	for name, c := range map[string]struct {
		rebuild, lost bool
		rowAge        time.Duration
		writers       int
	}{
		"a put":                  {},
		"another node's rebuild": {rebuild: true, writers: 1},
		"a put of a lost shard":  {lost: true, writers: 1},
		"an outdated row":        {rowAge: 2 * rowLife, writers: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{}, func(h *harness) {
				h.put("key", small)
				b := h.blob("key")
				h.mem(b, 0).Drop(h.ref(b, 0))
				spec := h.spec(b, 0, small/2)
				spec.Repair = c.rebuild
				w, err := h.mem(b, 0).Create(h.t.Context(), spec)
				if err != nil {
					h.t.Fatal(err)
				}
				defer w.Abort(nil)
				row := metadata.RepairRow{Blob: *b, Bucket: h.bucket(), Key: "key", Lost: c.lost}
				for range 20 { // enough tries to reach backoffMax
					j := &job{group: 1, row: row, read: time.Now().Add(-c.rowAge)}
					if !h.w.take(j, h.w.drive(b, 0)) {
						break // it has been rebuilt
					}
					h.w.queueOf(1).send(h.t.Context(), []*job{j})
					pass(backoffMax)
				}
				if n := h.nodes.Writers(); n != c.writers {
					t.Errorf("%d writers are open, expected %d", n, c.writers)
				}
			})
		})
	}
}

func TestARefillNeedsTheCurrentMapAndTheAnswerOfEveryGroup(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		refill := func(incarnation ident.Incarnation) error {
			_, err := h.w.Refill(h.t.Context(), 3, incarnation, Place{}, func(Tally, Place) {})
			return err
		}
		h.put("key", small)
		h.replaced()
		h.hideFromLocalView(func() {
			h.replaced()
			h.raise()
		})
		if refill(2) == nil {
			t.Error("refilled a drive that has been replaced again")
		}
		h.pages.fail(metadata.QuerySpans, oerr.Unavailable)
		if refill(3) == nil {
			t.Error("refilled a drive without knowing that the spans refuse the old map")
		}
		h.pages.heal()
		if err := refill(3); err != nil || h.count().Pending != 1 {
			t.Errorf("%d repair rows, expected 1: %v", h.count().Pending, err)
		}
	})
}
