package softroce

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

const (
	clusterLimit = 30 * time.Minute // for the two machines, boot included: they need eight minutes of processor time
	sideLimit    = 15 * time.Minute // for machines that run beside others: three minutes where nothing else wants the processors
	afterDriver  = 30 * time.Second // for the machines to end when the driver has
	buildLimit   = 10 * time.Minute // on a cold build cache
	prepareLimit = 20 * time.Minute // packages and the kernel's files, the first time
	extraLimit   = 20 * time.Second // for the harness to end its machines after its own limit
	machineMiB   = 3072
	diskMiB      = 6144
	cannotRun    = 77 // the harness's status when no machine can run here
)

// clusterDilation slows the clocks of the machines that run several nodes. At full rate, the nodes'
// heartbeats and probes leave a slow host no processor time to form the cluster.
const clusterDilation = 4

// root is the tree that these tests belong to.
func root(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// harness is scripts/softroce/vm with these arguments; its whole process group ends with ctx.
func harness(ctx context.Context, dir string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, filepath.Join(dir, "scripts/softroce/vm"), args...)
	c.Dir = dir
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.WaitDelay = extraLimit
	return c
}

// machines runs the harness and says how long that took, and what of it the processors worked: on a machine that others
// use, too, only the latter tells one run from another.
func machines(ctx context.Context, t *testing.T, dir string, args ...string) ([]byte, error) {
	t.Helper()
	c := harness(ctx, dir, args...)
	begin := time.Now()
	out, err := c.CombinedOutput()
	if s := c.ProcessState; s != nil {
		t.Logf("the machines ran %s, with %s of processor time", time.Since(begin).Round(time.Second), (s.UserTime() + s.SystemTime()).Round(time.Second))
	}
	return out, err
}

// prepared installs and builds what machines need, once: where it cannot be had, it takes a while to find out.
var prepared = sync.OnceValues(func() ([]byte, error) {
	dir, err := filepath.Abs("../..")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), prepareLimit)
	defer cancel()
	return harness(ctx, dir, "-k").CombinedOutput()
})

// needMachines skips the test when no machine can run here, with the harness's reason. With CI=true it fails instead.
func needMachines(t *testing.T) {
	t.Helper()
	testenv.RequireE2E(t)
	out, err := prepared()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == cannotRun && !testenv.Strict() {
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		t.Skip(lines[len(lines)-1])
	}
	if err != nil {
		t.Fatalf("scripts/softroce/vm -k: %v\n%s", err, out)
	}
}

// build builds the test binaries of packages into folder, and returns a link in folder to the
// objstore binary. Unlike the checkout's path, the link needs no quoting in shell lines.
func build(t *testing.T, dir, folder string, packages ...string) string {
	t.Helper()
	link := filepath.Join(folder, "objstore")
	if err := os.Symlink(testcluster.MustBinary(t), link); err != nil {
		t.Fatal(err)
	}
	buildTests(t, dir, folder, packages...)
	return link
}

func buildTests(t *testing.T, dir, folder string, packages ...string) {
	t.Helper()
	for _, p := range packages {
		goCommand(t, dir, "test", "-c", "-vet=off", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", filepath.Join(folder, filepath.Base(p)+".test"), p)
	}
}

func goCommand(t *testing.T, dir string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), buildLimit)
	defer cancel()
	c := exec.CommandContext(ctx, "go", args...)
	c.Dir = dir
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	testcluster.MustRun(t, c)
}

// limits returns how long the two machines may run, and their driver by its own clock. SOFTROCE_MINUTES gives them
// longer where other work shares the processors.
func limits(t *testing.T) (all, driver time.Duration) {
	t.Helper()
	all = clusterLimit
	if s := os.Getenv("SOFTROCE_MINUTES"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			t.Fatalf("SOFTROCE_MINUTES: read %q, expected a number of minutes", s)
		}
		all = time.Duration(n) * time.Minute
	}
	return all, (all - afterDriver) / clusterDilation
}

// TestTwoMachinesCarryShardsByRDMA runs all tests of package guest, or those that SOFTROCE_RUN selects: four nodes on
// two machines.
func TestTwoMachinesCarryShardsByRDMA(t *testing.T) {
	testcluster.Soak(t)
	run := os.Getenv("SOFTROCE_RUN")
	dir := root(t)
	needMachines(t)
	folder := t.TempDir()
	binary := build(t, dir, folder, "./e2e/softroce/guest")
	shared := filepath.Join(folder, "out")
	limit, driverLimit := limits(t)
	driver := fmt.Sprintf("cd %s; export SOFTROCE_BINARY=%s SOFTROCE_TRANSPORT=%s\n", folder, binary, transport()) +
		"if [ $NODE = 1 ]; then SOFTROCE_ROLE=driver exec timeout -k 5 " + fmt.Sprint(int(driverLimit.Seconds())) +
		" ./guest.test -test.v -test.failfast=false -test.timeout=" + (driverLimit - 15*time.Second/clusterDilation).String() + " -test.run '" + run + "'; fi\n" +
		"SOFTROCE_ROLE=agent ./guest.test & agent=$!\n" +
		"until [ -e /out/rc.1 ]; do sleep 0.2; done; kill $agent; wait $agent\n"
	ctx, cancel := context.WithTimeout(t.Context(), limit+extraLimit)
	defer cancel()
	out, err := machines(ctx, t, dir, "-n", "2", "-m", fmt.Sprint(machineMiB), "-d", fmt.Sprint(diskMiB),
		"-x", fmt.Sprint(clusterDilation), "-t", fmt.Sprint(int(limit.Seconds())), "-o", shared, "--", driver)
	if keep := os.Getenv("SOFTROCE_KEEP"); keep != "" { // a folder that is not there yet
		if cerr := os.CopyFS(keep, os.DirFS(shared)); cerr != nil {
			t.Logf("SOFTROCE_KEEP: %v", cerr)
		}
	}
	shown := show(t, out)
	if err != nil || shown == 0 {
		t.Fatalf("the machines ended with %v after %d tests:\n%s", err, shown, out)
	}
	t.Logf("%s", out)
}

// transport is what the cluster uses: rdma, or tcp for a rehearsal.
func transport() string {
	if v := os.Getenv("SOFTROCE_TRANSPORT"); v != "" {
		return v
	}
	return "rdma"
}
