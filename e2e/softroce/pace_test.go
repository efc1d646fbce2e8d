package softroce

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"testing"
)

var measurePace = flag.Bool("pace", false, "compare the shard transport with ib_read_bw")

// TestShardsKeepUpWithPerftest runs the measurement of package pace: whole shards between two machines, and ib_read_bw in
// turn. Only the ratio of the two is judged: no figure of an emulated machine says what hardware would do. It has the processors to
// itself: nothing else here may run beside what counts rates.
func TestShardsKeepUpWithPerftest(t *testing.T) {
	if !*measurePace {
		t.Skip("a benchmark; make bench-softroce runs it")
	}
	dir := root(t)
	needMachines(t)
	folder := t.TempDir()
	buildTests(t, dir, folder, "./e2e/softroce/pace")
	shared := filepath.Join(folder, "out")
	inside := int((sideLimit - afterDriver).Seconds())
	line := fmt.Sprintf("cd %s; export PACE_FOLDER=/out\n", folder) +
		"case $NODE in 1) run=TestShardsKeepUpWithPerftest ;; *) run=TestTheOtherMachine ;; esac\n" +
		fmt.Sprintf("exec timeout -k 5 %d ./pace.test -test.v -test.run '^'$run'$'", inside)
	ctx, cancel := context.WithTimeout(t.Context(), sideLimit+extraLimit)
	defer cancel()
	out, err := machines(ctx, t, dir, "-n", "2", "-m", fmt.Sprint(machineMiB), "-t", fmt.Sprint(int(sideLimit.Seconds())), "-o", shared, "--", line)
	if shown := show(t, out); err != nil || shown != 2 {
		t.Fatalf("%v after %d tests, expected two:\n%s", err, shown, out)
	}
	t.Logf("%s", out)
}
