package control

import (
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
)

func TestCapacityFollowsAResizedFileSystem(t *testing.T) {
	for name, tc := range map[string]struct {
		size, want uint64
	}{
		"larger":      {2 * capacity, 2 * capacity},
		"smaller":     {capacity / 2, capacity / 2},
		"a variation": {capacity + capacity/25, capacity},
		"unknown":     {0, capacity},
	} {
		w := newWorld(t, 4)
		before := w.View().Index
		w.controller = NewRebalancer(newService(Deps{Source: w}, func(d *cluster.Drive) *admin.DriveInfo {
			info := w.drive(d)
			info.CapacityBytes = tc.size
			return info
		}), func() time.Time { return w.now })
		w.run(time.Second)
		if v := w.View(); v.Drives[1].Capacity != tc.want || v.Index > before+1 {
			t.Errorf("%s: capacity %d after %d commands, want %d", name, v.Drives[1].Capacity, v.Index-before, tc.want)
		}
	}
}
