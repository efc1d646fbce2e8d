package repair

import (
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/shard/store"
)

// docs/internals/estimates.md gives these figures for 288 drives at 8+4.
func TestTheOrphanPassPausesLongerInALargeCluster(t *testing.T) {
	const drives, day, week = 288, 24 * time.Hour, 7 * 24 * time.Hour
	for _, tc := range []struct {
		objects     int64
		scrub, want time.Duration
	}{
		{1000, week, day},
		{15e6, week, day},
		{30e6, week, 2 * day},
		{105e6, week, week},
		{33e9, week, week},
		{33e9, 0, week},
		{1000, 0, day},
		{33e9, time.Hour, time.Hour},
	} {
		inBubble(t, options{}, func(h *harness) {
			h.source.Edit(func(v *cluster.View) {
				for id := ident.Drive(100); len(v.Drives) < drives; id++ {
					v.Drives[id] = &cluster.Drive{ID: id, Node: 2}
				}
			})
			h.w.cfg.VerifyInterval = tc.scrub
			h.w.deps.LocalDrives = func() []store.Status { return []store.Status{{Shards: 1}, {Shards: tc.objects * 12 / drives}} }
			pass := h.w.newOrphanPass(ident.Drive(h.w.cfg.Self), orphansEvery)
			for idle, due := range map[time.Duration]bool{tc.want - time.Second: false, tc.want: true} {
				ended := time.Now().Add(-idle)
				h.w.deps.Cursors.Save(pass.name(), Cursor{Ended: ended})
				pass.round(h.t.Context())
				if ran := h.w.deps.Cursors.Load(pass.name()).Ended.After(ended); ran != due {
					t.Errorf("%d objects, scrub interval %s: after %s, a pass ran: %t", tc.objects, tc.scrub, idle, ran)
				}
			}
		})
	}
}
