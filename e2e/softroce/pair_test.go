package softroce

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"objstore/internal/test/testcluster"
)

const pairMiB = 1536 // the drives are in memory, too

// TestTheSuiteOfShardsPassesBetweenTwoMachines runs the tests of package pair: a node on each machine, RDMA on a link of
// its own.
func TestTheSuiteOfShardsPassesBetweenTwoMachines(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	dir := root(t)
	needMachines(t)
	folder := t.TempDir()
	buildTests(t, dir, folder, "./e2e/softroce/pair")
	seconds := int(sideLimit.Seconds())
	line := fmt.Sprintf("cd %s; SOFTROCE_PAIR=1 exec timeout -k 5 %d ./pair.test -test.v -test.timeout %ds -test.run $([ $NODE = 1 ] && echo ^TestShards || echo ^TestTheDrives)", folder, seconds-20, seconds-25)
	ctx, cancel := context.WithTimeout(t.Context(), sideLimit+extraLimit)
	defer cancel()
	out, err := machines(ctx, t, dir, "-n", "2", "-m", fmt.Sprint(pairMiB), "-t", fmt.Sprint(seconds), "-o", filepath.Join(folder, "out"), "--", line)
	shown := show(t, out)
	if err != nil || shown == 0 {
		t.Fatalf("the machines ended with %v after %d tests:\n%s", err, shown, out)
	}
	t.Logf("%s", out)
}
