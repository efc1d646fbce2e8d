package control

import (
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
)

func TestCapacityFollowsAResizedFileSystem(t *testing.T) {
	for name, tc := range map[string]struct {
		level      uint32
		size, want uint64
	}{
		"larger":        {format.ResizedDrives, 2 * capacity, 2 * capacity},
		"smaller":       {format.ResizedDrives, capacity / 2, capacity / 2},
		"a variation":   {format.ResizedDrives, capacity + capacity/25, capacity},
		"unknown":       {format.ResizedDrives, 0, capacity},
		"not finalized": {format.ResizedDrives - 1, 2 * capacity, capacity},
	} {
		w := newWorld(t, 4, tc.level)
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
