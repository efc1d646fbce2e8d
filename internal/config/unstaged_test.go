package config

import "testing"

func TestBuffersAreRegisteredOnlyWithMemoryToSpare(t *testing.T) {
	large := server(512*gib, 64, 12, 400, 400)
	for name, c := range map[string]struct {
		machine Machine
		env     []string
		want    int64
	}{
		"a large node":           {large, nil, 10 * gib},
		"a generous limit":       {withMemlock(large, 128*gib), nil, 10 * gib},
		"a tight limit":          {withMemlock(large, 16*gib), nil, 0},
		"a sixteenth of the RAM": {server(128*gib, 64, 12, 400, 400), nil, 5632 * mib},
		"no port":                {server(512*gib, 64, 12), nil, 0},
		"no S3 over RDMA":        {large, []string{"OBJ_S3_RDMA=off"}, 0},
		"a small container":      {server(256*mib, 2, 1, 100), nil, 0},
		"huge buffers":           {large, []string{"OBJ_GET_BUFFER_BYTES=64GiB"}, 0},
		"the pool":               {large, []string{"OBJ_RDMA_INTERNODE=on"}, 17922 * mib},
	} {
		if got := derive(t, c.machine, c.env...).UnstagedBytes(); got != c.want {
			t.Errorf("%s: %d MiB, expected %d", name, got/mib, c.want/mib)
		}
	}
}

func TestRegisteredBuffersLeaveMemlockForEverythingElse(t *testing.T) {
	for _, internode := range []string{"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_INTERNODE=off"} {
		var size int64
		for limit := 64 * kib; limit < 512*gib; limit += limit / 7 {
			s := derive(t, withMemlock(server(512*gib, 64, 12, 400, 400), limit), internode)
			_, placement := s.PlacementBytes()
			size = s.UnstagedBytes()
			left := limit - newPlan(s).pinnedBytes() - 4*(placement+size)
			if size < 0 || (size > 0 && left < 4*size+memlockReserveBytes) {
				t.Fatalf("%s, memlock %d: registering %d bytes leaves %d", internode, limit, size, left)
			}
		}
		if size == 0 {
			t.Errorf("%s: no limit was enough", internode)
		}
	}
}
