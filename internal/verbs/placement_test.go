package verbs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestVectorsRotateOverLocalCPUsAcrossOpens(t *testing.T) {
	for mask, want := range map[string]int{"01,00000300\n": 3, "ffffffff\n": 6, "": 6} {
		sys := sysfs(t.TempDir())
		dir := filepath.Join(sys.device("rotation"), "device")
		check(t, os.MkdirAll(dir, 0o700))
		check(t, os.WriteFile(filepath.Join(dir, "local_cpus"), []byte(mask), 0o600))
		lib, queues := &Library{sys: sys}, map[int]int{}
		for range 2 * want {
			d := &Device{lib: lib, info: DeviceInfo{Name: "rotation"}, limits: Limits{Vectors: 6}}
			queues[d.NextVector()]++
		}
		for vector := range want {
			if queues[vector] != 2 {
				t.Fatalf("mask %q: queues by vector are %v, expected 2 on each of the first %d", mask, queues, want)
			}
		}
	}
}

func TestMemoryIsPlacedNearItsDevices(t *testing.T) {
	maps := func() string { return string(must(os.ReadFile("/proc/self/numa_maps"))(t)) }
	for i, c := range []struct {
		a, b   int
		policy string
	}{{0, 0, "prefer:0"}, {0, -1, "prefer:0"}, {0, 1, "interleave:0"}, {63, 63, "default"}, {-1, -1, "default"}} {
		m := must(NewMemory(MemoryNear(1, DeviceInfo{NUMANode: c.a}, DeviceInfo{NUMANode: c.b})))(t)
		closeLater(t, m)
		if i == 0 && !m.Bound() && preferNodes(m.bytes, 1) != nil {
			t.Skip("this kernel or its sandbox refuses mbind")
		}
		if _, rest, _ := strings.Cut(maps(), fmt.Sprintf("%x ", m.base)); !strings.HasPrefix(rest, c.policy) {
			t.Errorf("%+v: the policy is %.20q", c, rest)
		}
		check(t, m.Close())
	}
}

func TestPagesReportsWhatTheKernelGave(t *testing.T) {
	check(t, unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0))
	defer func() { check(t, unix.Prctl(unix.PR_SET_THP_DISABLE, 0, 0, 0, 0)) }()
	m := must(NewMemory(MemoryNear(MemoryAlign)))(t)
	closeLater(t, m)
	if pages, huge := m.Pages(); huge || pages != "base pages" {
		t.Errorf("with transparent huge pages disabled the region has %s", pages)
	}
	if percent, known := hugePercent(twoMappings, 0x400000); percent != 25 || !known {
		t.Errorf("%d%% (known: %v), expected 25%%", percent, known)
	}
}

const twoMappings = `200000-400000 rw-p 00000000 00:00 0
AnonHugePages:      2048 kB
400000-c00000 rw-p 00000000 00:00 0
Size:               8192 kB
AnonHugePages:      2048 kB
`

func FuzzKernelPlacementFiles(f *testing.F) {
	f.Add(twoMappings)
	f.Add("00ff,ffff0000")
	f.Fuzz(func(t *testing.T, text string) {
		if percent, _ := hugePercent(text, 0x400000); percent < 0 || percent > 100 {
			t.Errorf("%d%% huge pages", percent)
		}
		if n := countCPUs(text); n > 4*len(text) {
			t.Errorf("%d CPUs", n)
		}
	})
}
