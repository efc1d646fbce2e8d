package softroce

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const (
	unitDiskMiB = 2048
	unitBytes   = 4 << 20 // of the object that unit.sh sends through each node
)

// TestNodesUnderThePackagedUnitCarryShardsByRDMA lets the real systemd run two nodes from deploy/systemd/objstore.service.
// testdata/unit.sh prints each node's /proc/PID/status and counters after a line "== NAME".
func TestNodesUnderThePackagedUnitCarryShardsByRDMA(t *testing.T) {
	testcluster.Soak(t)
	if transport() != "rdma" {
		t.Skipf("a rehearsal over %s", transport())
	}
	dir := root(t)
	needMachines(t)
	folder := t.TempDir()
	binary := build(t, dir, folder)
	limit, _ := limits(t)
	ctx, cancel := context.WithTimeout(t.Context(), limit+extraLimit)
	defer cancel()
	out, err := machines(ctx, t, dir, "-x", fmt.Sprint(clusterDilation), "-d", fmt.Sprint(unitDiskMiB),
		"-t", fmt.Sprint(int(limit.Seconds())), "-o", filepath.Join(folder, "out"), "--",
		"bash", "e2e/softroce/testdata/unit.sh", binary, fmt.Sprint(unitBytes))
	t.Logf("%s", out)
	must.Succeed(t, err)
	reports := strings.Split(string(out), "\n== ")[1:]
	if len(reports) != 2 {
		t.Fatalf("%d nodes reported, want 2", len(reports))
	}
	for _, report := range reports {
		name, _, _ := strings.Cut(report, "\n")
		for _, line := range []string{"CapEff:\t0000000000000000", "CapBnd:\t0000000000006400", "NoNewPrivs:\t1", "Seccomp:\t2"} {
			if !strings.Contains(report, "\n"+line+"\n") {
				t.Errorf("%s runs outside the sandbox: its status lacks %q", name, line)
			}
		}
		put, err := carried(report, "put")
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if put["rdma"] < unitBytes {
			t.Errorf("%s: put bytes: %v, want at least one copy of %d bytes by RDMA", name, put, unitBytes)
		}
	}
}
