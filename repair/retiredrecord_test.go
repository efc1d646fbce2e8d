package repair

import (
	"slices"
	"testing"
	"time"

	"objstore/cluster"
)

func TestARecordInARetiredGroupIsLostUntilTheGroupIsReopened(t *testing.T) {
	inBubble(t, options{config: everyMinute}, func(h *harness) {
		h.put("key", 20<<10)
		b, open := h.blob("key"), h.source.View().PGs
		h.source.Edit(func(v *cluster.View) {
			v.PGs = slices.Clone(open)
			v.PGs[b.PG].State, v.PGs[b.PG].Drives = cluster.PGRetired, nil
		})
		h.run()
		h.within(10*time.Minute, "all shards to be lost", func() bool { return h.count().Lost == int64(len(b.Digests)) })
		h.source.Edit(func(v *cluster.View) { v.PGs = open })
		h.within(20*time.Minute, "the shards to be found", h.repaired)
		h.whole("key")
	})
}
