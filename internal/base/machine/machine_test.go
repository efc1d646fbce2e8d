package machine

import (
	"slices"
	"testing"
	"testing/fstest"

	"objstore/internal/config"
)

const (
	mountV2 = "35 24 0:30 / /cg rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n"
	mountV1 = "37 36 0:33 /docker/a /v1/cpu rw - cgroup cgroup rw,cpu,cpuacct\n" +
		`40 36 0:36 /docker/a /v1/my\040memory rw - cgroup cgroup rw,memory` + "\n"
)

type files map[string]string

func (f files) fs() fstest.MapFS {
	root := fstest.MapFS{}
	for name, text := range f {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

func TestCgroupLimits(t *testing.T) {
	const none = config.Unlimited
	for _, c := range []struct {
		name, cgroup, mounts string
		files                files
		memory, cores        int64
	}{
		{"no cgroups", "", "", files{}, none, none},
		{"v2 without limits", "0::/a", mountV2, files{"cg/a/memory.max": "max", "cg/a/cpu.max": "max 100000"}, none, none},
		{"v2 ancestor", "0::/a/b:c", mountV2, files{"cg/a/b:c/memory.max": "900", "cg/a/memory.max": "500", "cg/a/cpu.max": "250000 100000", "cg/z/memory.max": "1"}, 500, 3},
		{"v2 container", "0::/", mountV2, files{"cg/memory.max": "900", "cg/memory.high": "800", "cg/cpu.max": "1000 100000"}, 800, 1},
		{"v2 outside the namespace", "0::/../b", mountV2, files{"cg/memory.max": "900"}, none, none},
		{"v1 container beside v2", "0::/\n4:memory:/docker/a/b\n3:cpuset:/\n1:cpu,cpuacct:/docker/a", mountV2 + mountV1,
			files{"v1/my memory/b/memory.limit_in_bytes": "9223372036854771712", "v1/my memory/memory.limit_in_bytes": "700",
				"v1/cpu/cpu.cfs_quota_us": "200000", "v1/cpu/cpu.cfs_period_us": "100000"}, 700, 2},
		{"v1 hidden ancestor", "4:memory:/docker/a\n1:cpu,cpuacct:/docker/a", mountV1,
			files{"v1/my memory/memory.stat": "rss 1\nhierarchical_memory_limit 600\ntotal_rss 1", "v1/cpu/cpu.cfs_quota_us": "-1", "v1/cpu/cpu.cfs_period_us": "100000"}, 600, none},
		{"v1 mount of another group", "4:memory:/docker/ab", mountV1, files{"v1/my memory/memory.limit_in_bytes": "700"}, none, none},
	} {
		c.files["proc/self/cgroup"], c.files["proc/self/mountinfo"] = c.cgroup, c.mounts
		if memory, cores := cgroupMemory(c.files.fs()), cgroupCores(c.files.fs()); memory != c.memory || cores != c.cores {
			t.Errorf("%s: memory %d, cores %d; want %d, %d", c.name, memory, cores, c.memory, c.cores)
		}
	}
}

func TestOnlyActiveLinksHaveARate(t *testing.T) {
	const class = "class/infiniband/"
	got := links(files{
		class + "mlx5_0/ports/1/rate": "400 Gb/sec (4X NDR)", class + "mlx5_0/ports/1/state": "4: ACTIVE",
		class + "mlx5_0/ports/2/rate": "40 Gb/sec (4X QDR)", class + "mlx5_0/ports/2/state": "1: DOWN",
		class + "mlx5_0/ports/1/link_layer": "InfiniBand", class + "mlx5_0/ports/2/link_layer": "Ethernet",
		class + "rxe0/ports/1/rate": "2.5 Gb/sec (1X SDR)", class + "rxe0/ports/1/state": "4: ACTIVE",
	}.fs())
	want := []config.Link{{Device: "mlx5_0", Port: 1, Mbps: 400_000, InfiniBand: true}, {Device: "mlx5_0", Port: 2}, {Device: "rxe0", Port: 1, Mbps: 2500}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzKernelFiles(f *testing.F) {
	f.Add("0::/a", mountV2, "250000 100000")
	f.Add("4:memory:/docker/a", mountV1, "hierarchical_memory_limit 5")
	f.Add("0::", mountV2, "NaN Gb/sec")
	f.Fuzz(func(t *testing.T, cgroup, mounts, value string) {
		root := files{"proc/self/cgroup": cgroup, "proc/self/mountinfo": mounts, "cg/cpu.max": value, "cg/memory.max": value,
			"proc/meminfo":             "MemAvailable: " + value,
			"v1/my memory/memory.stat": value, "class/infiniband/a/ports/1/rate": value, "class/infiniband/a/ports/1/state": "4: ACTIVE"}.fs()
		if available := availableMemory(root); available < 0 {
			t.Errorf("%d bytes available", available)
		}
		if memory, cores, mbps := cgroupMemory(root), cgroupCores(root), links(root)[0].Mbps; memory < 1 || cores < 1 || mbps < 0 {
			t.Errorf("memory %d, cores %d, %d Mb/s", memory, cores, mbps)
		}
	})
}

func TestAHardwareBondCountsAtItsFullRate(t *testing.T) {
	const port, bond = "class/infiniband/mlx5_bond_0/ports/1/", "class/net/bond0/"
	got := links(files{
		port + "rate": "200 Gb/sec (2X NDR)", port + "state": "4: ACTIVE", port + "gid_attrs/ndevs/0": "bond0",
		bond + "bonding/mode": "802.3ad 4", bond + "bonding/slaves": "eth0 eth1", bond + "speed": "400000",
	}.fs())
	if want := []config.Link{{Device: "mlx5_bond_0", Port: 1, Mbps: 400_000}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
