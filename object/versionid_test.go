package object

import (
	"testing"

	"objstore/erasure"
)

func TestTheVersionIDOfAPutBeginsWithItsTime(t *testing.T) {
	inBubble(t, "inline", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		now := h.e.nowMS()
		if id := h.put("key", []byte("body")).Version.ID; id != id.WithTime(now) {
			t.Errorf("version ID %s does not begin with %012x", id, now)
		}
	})
}
