package object_test

import (
	"testing"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
)

func TestTheVersionIDOfAPutBeginsWithItsTime(t *testing.T) {
	blobtest.InBubble(t, "inline", func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		now := time.Now().UnixMilli()
		if id := h.Put("key", []byte("body")).Version.ID; id != id.WithTime(now) {
			t.Errorf("version ID %s does not begin with %012x", id, now)
		}
	})
}
