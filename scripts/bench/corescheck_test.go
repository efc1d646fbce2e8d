package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

func TestCoresAreSplitBetweenNodeAndClient(t *testing.T) {
	for limit, want := range map[int]string{1: "1", 2: "1,2", 12: "1,2,4,8,12", 16: "1,2,4,8,16"} {
		if got := coreSteps(limit); got != want {
			t.Errorf("%d cores: steps %s", limit, got)
		}
	}
	cpus := []int{2, 3, 7}
	if node, client := splitCPUs(cpus, 2); !slices.Equal(node, []int{2, 3}) || !slices.Equal(client, []int{7}) {
		t.Errorf("node %v, client %v", node, client)
	}
	if node, client := splitCPUs(cpus, 3); !slices.Equal(node, cpus) || !slices.Equal(client, cpus) {
		t.Errorf("node %v, client %v", node, client)
	}
}

func TestLockWaitsAreSummedBySite(t *testing.T) {
	const profile = `--- mutex:
cycles/second=1000
sampling period=10
2000 30 @ 0x1 0x2 0x3
#	0x1	sync.(*Mutex).Unlock+0x1	sync/mutex.go:65
#	0x2	objstore/fair.(*Pool).Put+0x2	objstore/fair/pool.go:7
#	0x3	objstore/s3.put+0x3		objstore/s3/put.go:9

500 10 @ 0x1 0x2 0x4
#	0x1	sync.(*Mutex).Unlock+0x1	sync/mutex.go:65
#	0x2	objstore/fair.(*Pool).Put+0x2	objstore/fair/pool.go:7
#	0x4	objstore/s3.get+0x3		objstore/s3/get.go:9

250 10 @ 0x5 0x6
#	0x5	runtime.unlock+0x1		runtime/lock.go:1
#	0x6	runtime.findRunnable+0x1	runtime/proc.go:2
`
	want := map[string]float64{"fair.(*Pool).Put pool.go:7": 2.5, "runtime.findRunnable proc.go:2 (lock in the Go runtime)": 0.25}
	if got, err := parseMutexProfile(profile); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range []string{"", strings.Replace(profile, "period=10", "period=0", 1)} {
		if _, err := parseMutexProfile(bad); err == nil {
			t.Errorf("accepted %.50q", bad)
		}
	}
}

func TestTheCoresTableRelatesRowsToTheFirst(t *testing.T) {
	var out strings.Builder
	writeCoresTable(&out, "GET", []coresRow{{sample: sample{Ops: 100, Seconds: 1}, cores: 1},
		{sample: sample{Ops: 600, Bytes: 600 << 20, Seconds: 2, ServerCPU: 6, ClientCPU: 1}, cores: 4, clientCores: 12, streams: 16,
			locks: map[string]float64{"small": 0.4, "large": 2, "tiny": 0.001}}})
	const want = "4 16 2.0 300.0 300 3.00 3.00 10.000 0.50 of 12 30.0 % - 4 cores 25.0 % large 4 cores 5.0 % small"
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s", &out)
	}
}

func TestTheCoresBenchmarkRefusesWhatCannotRun(t *testing.T) {
	for _, args := range []string{"--cores 0", "--cores 100000", "--duration 0", "--space 800MiB", "extra"} {
		if _, err := newCoresBench(strings.Fields(args)); err == nil {
			t.Errorf("%s: accepted", args)
		}
	}
	cb, err := newCoresBench([]string{"--space", "1000TiB", "--dir", t.TempDir()})
	must.Succeed(t, err)
	if err := cb.run(t.Context(), &strings.Builder{}); err == nil || !strings.Contains(err.Error(), "MiB free") {
		t.Errorf("without space: %v", err)
	}
}

func TestTheCoresBenchmarkMeasuresARealNode(t *testing.T) {
	binary := testcluster.MustBinary(t)
	dir, profiles := t.TempDir(), t.TempDir()
	cb, err := newCoresBench([]string{"--binary", binary, "--dir", dir, "--profile", profiles,
		"--cores=1", "--sizes=64KiB", "--duration=100ms", "--space=1056MiB"})
	must.Succeed(t, err)
	cb.host, cb.port = testcluster.MustReserve(t).Host(1), testcluster.BasePort
	var out strings.Builder
	must.Succeed(t, cb.run(t.Context(), &out))
	if !strings.Contains(out.String(), "PUT 64KiB at 8+4") || !strings.Contains(out.String(), "GET 64KiB at 8+4") {
		t.Errorf("got\n%s", &out)
	}
	if saved, err := filepath.Glob(filepath.Join(profiles, "*.pprof")); err != nil || len(saved) != 4 {
		t.Errorf("profiles %v, %v", saved, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if cpus, err := allowedCPUs(0); err != nil || !slices.Equal(cpus, cb.cpus) {
		t.Errorf("still pinned to %v, %v", cpus, err)
	}
}
