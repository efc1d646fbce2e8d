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
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/testcluster"
	"objstore/internal/verbs/double"
)

var pytestArgs = flag.String("pytest", "", "pytest's arguments in TestPythonPackage, quoted as for a shell")

const (
	pythonDir = "../../python"
	// Two working rails, on the two addresses of the clients' interface.
	pythonDevices = "mlx5_0@" + clientAddr + ",mlx5_1@" + mismatched
)

func TestPythonPackage(t *testing.T) {
	python := testcluster.Python(t, "pytest", "botocore")
	start(t, 4).pytest(python, cmp.Or(*pytestArgs, "tests/cluster"))
}

// pytest runs tests of the Python package against c. It fails unless all pass.
func (c *cluster) pytest(python, args string) {
	c.t.Helper()
	source, err := filepath.Abs(pythonDir)
	c.check(err)
	cmd := exec.Command("sh", "-c", `exec "$0" -m pytest `+args, python)
	cmd.Dir = source
	cmd.Env = append(double.Env(c.pythonEnv(), double.Lib(), c.fabric, pythonDevices),
		double.EnvFaults+"=faults-python", "PYTHONPATH="+source+"/src:"+source+"/tests",
		"E2E_CLUSTER="+c.serveControl())
	process, err := testcluster.StartProcess(cmd, filepath.Join(c.t.TempDir(), "pytest.log"))
	c.check(err)
	<-process.Exited()
	c.t.Log("\n" + process.Output())
	if !cmd.ProcessState.Success() {
		c.t.Fatalf("pytest %s: %s", args, cmd.ProcessState)
	}
}

// pythonEnv is the environment of a client of node 0 that ignores the user's AWS configuration.
func (c *cluster) pythonEnv() []string {
	return append(testcluster.Environ(), "AWS_ENDPOINT_URL="+c.nodes[0].url(),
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
