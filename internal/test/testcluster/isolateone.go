package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/verbs/double"
)

// Isolate runs the calling test or benchmark again in a new process, which has its own network and
// mount namespaces. It is RunIsolated for one test of a package. It returns true in that process.
// In the original one, it passes the result on and returns false:
//
//	t.Parallel()
//	if !testcluster.Isolate(t) {
//		return
//	}
//
// A benchmark runs once, and is then reported as skipped below its result.
func Isolate(tb testing.TB) bool {
	tb.Helper()
	if Isolated() {
		return true
	}
	MustBinary(tb) // a build may need the network
	self, err := os.Executable()
	if err != nil {
		tb.Fatal(err)
	}
	levels := strings.Split(tb.Name(), "/")
	for i, name := range levels {
		levels[i] = "^" + regexp.QuoteMeta(name) + "$"
	}
	pattern := strings.Join(levels, "/")
	args := []string{"-test.v", "-test.run=" + pattern}
	_, benchmark := tb.(*testing.B)
	if benchmark {
		rounds := testFlag("benchtime")
		if !strings.HasSuffix(rounds, "x") { // a duration does not suit rounds that take many seconds
			rounds = "1x"
		}
		args = []string{"-test.v", "-test.run=^$", "-test.bench=" + pattern, "-test.benchtime=" + rounds}
	}
	cmd := exec.Command("sh", slices.Concat([]string{"-c", `ip link set lo up && exec "$0" "$@"`, self,
		"-test.timeout=" + testFlag("timeout")}, args)...)
	cmd.Env = append(Environ(), envIsolated+"=1")
	cmd.SysProcAttr = double.Namespace()
	cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	cmd.WaitDelay = readyTimeout // a process that the test left behind may hold the pipe
	out, err := cmd.CombinedOutput()
	// The prefix keeps go test from taking the lines for results of this process.
	quoted := "| " + strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", "\n| ")
	switch {
	case cmd.ProcessState == nil:
		tb.Fatalf("create a network namespace (run as root, or allow user namespaces): %v", err)
	case err != nil:
		tb.Fatalf("the test's process failed: %v\n%s", err, quoted)
	case benchmark:
		fmt.Printf("%s", out)
		tb.SkipNow()
	case strings.Contains(quoted, "--- SKIP: "+tb.Name()+" "):
		tb.Skip(quoted)
	case !strings.Contains(quoted, "--- PASS: "+tb.Name()+" "):
		tb.Fatalf("the test did not run in its namespace:\n%s", quoted)
	}
	tb.Log(quoted)
	return false
}
