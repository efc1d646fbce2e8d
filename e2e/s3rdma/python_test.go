package s3rdma

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/e2e/internal/release"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

var (
	pytestArgs       = flag.String("pytest", "", "pytest's arguments instead of a whole folder, quoted as for a shell")
	pythonBenchmarks = flag.String("python-bench", "", "modules of python/benchmarks, separated by commas")
)

const (
	pythonDir   = "../../python"
	pythonLimit = 30 * time.Minute // only ends a run that hangs
	// Two working rails, on the two addresses of the clients' interface.
	pythonDevices = "mlx5_0@" + clientAddr + ",mlx5_1@" + mismatched
)

//test:smoke
func TestPythonUnits(t *testing.T) {
	cmd := exec.Command(testcluster.Python(t, "pytest", "botocore", "numpy"), "-m", "pytest", "tests/unit")
	needDevice(t) // the ABI tests need the same compiler and headers
	cmd.Dir = pythonDir
	cmd.Env = append(withoutAdapter(t, testcluster.Environ()), "AWS_EC2_METADATA_DISABLED=true", pythonPath(t),
		"TMPDIR="+t.TempDir()) // in a user namespace, pytest would take the folder of the real root
	runLogged(t, cmd)
}

func TestPythonPackage(t *testing.T) {
	python := clusterPython(t, "pytest", "botocore", "numpy")
	start(t, 4).runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/cluster"))
}

func TestPythonWithPyTorch(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore", "torch", "safetensors", "s3fs")
	start(t, 4).runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/pytorch tests/filesystem"))
}

func TestPythonHandlersAndFinalizersSave(t *testing.T) {
	python := testcluster.Python(t, "pytest", "boto3", "torch", "s3fs")
	start(t, 4, "OBJ_GARBAGE_GRACE=1s").runPython(python, "-m pytest "+cmp.Or(*pytestArgs, "tests/signals"))
}

// clusterPython returns a Python with these modules. In a soak run it has PyTorch and s3fs too, which tests marked soak need.
func clusterPython(t *testing.T, modules ...string) string {
	t.Helper()
	return testcluster.Python(t, append(testcluster.SoakSize(nil, []string{"torch", "safetensors", "s3fs"}), modules...)...)
}

// TestWhatPythonClientsCost does not judge the figures. It fails if a transfer brings wrong bytes.
func TestWhatPythonClientsCost(t *testing.T) {
	if *pythonBenchmarks == "" {
		t.Skip("a measurement; make bench-python runs it")
	}
	python := testcluster.Python(t, "boto3", "s3fs", "torch")
	for name := range strings.SplitSeq(*pythonBenchmarks, ",") {
		t.Run(name, func(t *testing.T) {
			const grace = "OBJ_GARBAGE_GRACE=1s"
			script := "benchmarks/" + name + ".py"
			switch name {
			case "checkpoint_cost":
				// This pool gives an upload slabs as wide as the default on two cores does. The 24 nodes then take about 15 GB.
				runBesideRelease(t, python, script, eightPlusFour("384MiB"))
			case "kv_blocks": // without the gateways' caches, repeated reads show what the page cache holds
				runBesideRelease(t, python, script, append(eightPlusFour("128MiB"), "OBJ_GET_CACHE_BYTES=0", benchprobe.NoScrub,
					envDrives+"="+cmp.Or(os.Getenv("BENCH_DRIVES"), "1")))
			case "release_cpu":
				c := start(t, 4, grace, benchprobe.LeaderLease)
				c.runPython(python, script, c.releasedEnv(release.V05))
			case "load_cost":
				c := start(t, 1, grace, benchprobe.NoScrub)
				c.runPython(python, script, c.releasedEnv(release.Last))
			case "checkpoint_memory":
				start(t, 12, append(eightPlusFour("128MiB"), grace)...).runPython(python, script)
			default:
				start(t, 4, grace, benchprobe.LeaderLease).runPython(python, script)
			}
		})
	}
}

// runPython runs Python in the package's folder, with control of c. A shell splits args.
func (c *cluster) runPython(python, args string, env ...string) {
	c.t.Helper()
	cmd := exec.Command("sh", "-c", `exec "$0" `+args, python)
	cmd.Dir = pythonDir
	cmd.Env = append(c.pythonEnv(), pythonPath(c.t), "E2E_CLUSTER="+c.serveControl())
	cmd.Env = append(cmd.Env, env...)
	if c.tls != nil {
		cmd.Env = append(cmd.Env, "AWS_CA_BUNDLE="+c.tls.File)
	}
	runLogged(c.t, cmd)
}

// runLogged runs a command that must succeed, and logs its output.
func runLogged(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	process, err := testcluster.StartProcess(cmd, filepath.Join(t.TempDir(), "output"))
	must.Succeed(t, err)
	select {
	case <-process.Exited():
	case <-time.After(testcluster.SoakSize(pythonLimit, 3*pythonLimit)):
		process.Kill()
	}
	t.Log("\n" + process.Output())
	if cmd.ProcessState.Success() {
		return
	}
	// The summary of a run shows only the first line of each message, so each failed case gets its own.
	for line := range strings.Lines(process.Output()) {
		if strings.HasPrefix(line, "FAILED ") || strings.HasPrefix(line, "ERROR ") {
			t.Error(strings.TrimSpace(line))
		}
	}
	t.Fatalf("%s: %s", cmd, cmd.ProcessState)
}

func pythonPath(t *testing.T) string {
	dir, err := filepath.Abs(pythonDir)
	must.Succeed(t, err)
	return "PYTHONPATH=" + dir + "/src:" + dir + "/tests"
}

// withoutAdapter removes the emulated device from env.
func withoutAdapter(t *testing.T, env []string) []string {
	return append(env, "LD_PRELOAD=", "SYSFS_PATH="+t.TempDir())
}

// pythonEnv is the environment of a client of node 0 that ignores the user's AWS configuration.
func (c *cluster) pythonEnv() []string {
	return append(double.Env(testcluster.Environ(), double.Lib(), c.fabric, pythonDevices),
		double.EnvFaults+"=faults-python", "AWS_ENDPOINT_URL="+c.nodes[0].url(),
		"AWS_ACCESS_KEY_ID="+c.accessKey, "AWS_SECRET_ACCESS_KEY="+c.secretKey,
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull,
		"AWS_EC2_METADATA_DISABLED=true", "no_proxy=*", "TMPDIR="+c.t.TempDir(),
		"GLOO_SOCKET_IFNAME=lo", "OMP_NUM_THREADS=1")
}

// serveControl lets python/tests/harness.py stop and start nodes. It returns the arguments of that
// file's Cluster as JSON.
func (c *cluster) serveControl() string {
	var mu sync.Mutex
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{action}/{node}", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if i, err := strconv.Atoi(r.PathValue("node")); err != nil || i < 0 || i >= len(c.nodes) {
			http.Error(w, "no such node", http.StatusNotFound)
		} else if r.PathValue("action") == "pid" {
			fmt.Fprint(w, c.nodes[i].Process.PID())
		} else if err := c.control(r.Context(), r.PathValue("action"), c.nodes[i]); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	server := httptest.NewServer(mux)
	c.t.Cleanup(server.Close)
	var nodes []map[string]string
	for _, n := range c.nodes {
		nodes = append(nodes, map[string]string{
			"endpoint": n.url(), "admin": n.admin(), "dir": n.dir, "faults": n.faults()})
	}
	text, err := json.Marshal(map[string]any{"control": server.URL, "command": c.inside(c.bin), "nodes": nodes})
	c.check(err)
	return string(text)
}

func (c *cluster) control(ctx context.Context, action string, n *node) error {
	switch {
	case action == "kill":
		n.Kill()
	case action == "start" && !n.Running():
		return n.Start()
	case action == "pause" && n.Running():
		n.Process.Signal(syscall.SIGSTOP)
		// The signal takes effect later. Wait until every thread has stopped.
		return unix.Waitid(unix.P_PID, n.Process.PID(), new(unix.Siginfo), unix.WSTOPPED|unix.WNOWAIT, nil)
	case action == "resume":
		n.Process.Signal(syscall.SIGCONT)
	case action == "ready":
		return c.servers.AwaitReady(ctx)
	default:
		return fmt.Errorf("cannot %s %s (running: %t)", action, n.Name, n.Running())
	}
	return nil
}
