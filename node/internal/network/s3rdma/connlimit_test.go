package s3rdma

import (
	"testing"

	"objstore/internal/config"
)

func TestTheConnectionLimitFollowsTheScarcestResource(t *testing.T) {
	for name, c := range map[string]struct {
		memory, memlock int64
		files           uint64
		want            int
	}{
		"small machine":  {1 << 30, config.Unlimited, 1 << 20, 1024},
		"medium machine": {16 << 30, config.Unlimited, 1 << 20, 4096},
		"large machine":  {1 << 40, config.Unlimited, 1 << 30, 16384},
		"few open files": {1 << 40, config.Unlimited, 1 << 17, 2048},
		"memlock limit":  {1 << 40, 1 << 30, 1 << 20, 1024},
	} {
		if got := connectionLimit(config.Machine{MemoryBytes: c.memory, MemlockBytes: c.memlock}, c.files); got != c.want {
			t.Errorf("%s: %d connections, expected %d", name, got, c.want)
		}
	}
}
